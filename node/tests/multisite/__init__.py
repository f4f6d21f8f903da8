"""Several sites, and the links between them."""
