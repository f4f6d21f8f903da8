//! JMAP requests, result references, patches, standard methods and errors.
