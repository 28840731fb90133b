//! The command line, the Python clients and the OpenAPI document.
