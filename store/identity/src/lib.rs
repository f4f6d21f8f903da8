//! Administrators, tenants, API tokens, web sessions and second factors.
