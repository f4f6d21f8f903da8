//! The style sheet, scripts and icons, embedded in the binary.

use std::sync::LazyLock;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::Cx;

/// An asset's URL, which changes with the assets.
pub(crate) fn url(cx: &Cx, name: &str) -> String {
    format!("{}/assets/{name}?v={}", cx.base(), *VERSION)
}

pub(crate) async fn serve(cx: Cx) -> Response {
    let name = cx.path().rsplit('/').next();
    let Some((_, kind, text)) = ASSETS.iter().find(|asset| Some(asset.0) == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    // During an upgrade, the page may have come from a node with other assets.
    let cache = if cx.value("v") == VERSION.as_str() {
        "max-age=31536000, immutable"
    } else {
        "no-store"
    };
    ([(header::CONTENT_TYPE, *kind), (header::CACHE_CONTROL, cache)], *text).into_response()
}

static VERSION: LazyLock<String> = LazyLock::new(|| {
    let all: String = ASSETS.iter().map(|asset| asset.2).collect();
    blake3::hash(all.as_bytes()).to_hex().chars().take(12).collect()
});

static ASSETS: [(&str, &str, &str); 5] = [
    ("ui.css", "text/css", include_str!("../assets/ui.css")),
    ("ui.js", "text/javascript", include_str!("../assets/ui.js")),
    ("htmx.min.js", "text/javascript", include_str!("../assets/htmx.min.js")),
    ("icons.svg", "image/svg+xml", include_str!("../assets/icons.svg")),
    ("logo.svg", "image/svg+xml", include_str!("../assets/logo.svg")),
];
