//! Layout, components, forms, message catalogues and assets of the web pages.
