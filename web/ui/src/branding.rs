//! A tenant's name, logo and colours. Colours are darkened or lightened until text on them is readable.

use axum::http::header;
use axum::response::{IntoResponse, Response};

use crate::Cx;

/// What replaces the product's own look.
#[derive(Clone, Debug, Default)]
pub struct Brand {
    /// The name in the header and the title.
    pub name: Option<String>,
    /// A path on this server, or a `data:` URL.
    pub logo: Option<String>,
    /// The colour of links and buttons, as `#rrggbb`.
    pub color: Option<String>,
    /// The background of the header, as `#rrggbb`.
    pub header_color: Option<String>,
}

impl Brand {
    /// The URL of the style sheet with the colours, since the CSP forbids inline styles.
    pub(crate) fn stylesheet_url(&self, cx: &Cx) -> Option<String> {
        let query = [
            ("color", self.color.as_deref().unwrap_or_default()),
            ("header", self.header_color.as_deref().unwrap_or_default()),
        ];
        (self.color.is_some() || self.header_color.is_some())
            .then(|| crate::url(&format!("{}/assets/brand.css", cx.base()), &query))
    }
}

pub(crate) async fn stylesheet(cx: Cx) -> Response {
    let mut rules = String::new();
    if let Some(color) = Color::parse(cx.value("color")) {
        rules += &format!(
            "--accent:light-dark({},{});",
            color.darkened().hex(),
            color.lightened().hex()
        );
    }
    if let Some(color) = Color::parse(cx.value("header")) {
        let text = if color.luminance() > MIDDLE_LUMINANCE {
            "#000"
        } else {
            "#fff"
        };
        rules += &format!("--header:{};--on-header:{text};", color.hex());
    }
    let headers = [
        (header::CONTENT_TYPE, "text/css"),
        (header::CACHE_CONTROL, "max-age=86400"),
    ];
    (headers, format!(":root{{{rules}}}")).into_response()
}

#[derive(Clone, Copy)]
struct Color([u8; 3]);

impl Color {
    fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix('#').filter(|digits| digits.len() == 6)?;
        let [_, channels @ ..] = u32::from_str_radix(digits, 16).ok()?.to_be_bytes();
        Some(Self(channels))
    }

    fn hex(self) -> String {
        let [red, green, blue] = self.0;
        format!("#{red:02x}{green:02x}{blue:02x}")
    }

    /// Relative luminance as WCAG 2 defines it.
    fn luminance(self) -> f64 {
        let [red, green, blue] = self.0.map(|channel| match f64::from(channel) / 255.0 {
            low if low <= 0.04045 => low / 12.92,
            high => ((high + 0.055) / 1.055).powf(2.4),
        });
        0.2126 * red + 0.7152 * green + 0.0722 * blue
    }

    fn darkened(mut self) -> Self {
        while self.luminance() > ON_LIGHT_LUMINANCE {
            self.0 = self.0.map(|channel| channel - channel.div_ceil(32));
        }
        self
    }

    fn lightened(mut self) -> Self {
        while self.luminance() < ON_DARK_LUMINANCE {
            self.0 = self.0.map(|channel| channel + (u8::MAX - channel).div_ceil(32));
        }
        self
    }
}

/// Gives a contrast of 4.5 (WCAG 1.4.3) on the darkest background of the light theme.
const ON_LIGHT_LUMINANCE: f64 = 0.12;
/// The same on the lightest background of the dark theme.
const ON_DARK_LUMINANCE: f64 = 0.40;
/// Where black and white text have the same contrast, 4.58.
const MIDDLE_LUMINANCE: f64 = 0.179;
