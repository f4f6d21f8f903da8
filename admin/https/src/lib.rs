//! The admin API over HTTPS: request checks, tokens and the OpenAPI description.
