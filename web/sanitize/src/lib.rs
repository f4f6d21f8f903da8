//! Makes HTML mail safe to show: ammonia filters the markup, and cssparser tokenizes the styles.
//!
//! Time, memory and stack are bounded: HTML beyond the limits is reduced to its text. The functions are CPU-bound.
//! Not here: the sandbox and the Content-Security-Policy. See `docs/design/html-mail.md`.

mod css;
mod policy;
mod survey;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use html5ever::Attribute;

use policy::{LINK_SCHEMES, Policy, REMOTE_MARK};
use survey::Survey;

/// Where the images of a document may come from, besides `data:` URLs.
#[derive(Debug, Default)]
pub struct Images {
    /// The URLs of the message's parts, by Content-ID without angle brackets.
    pub parts: BTreeMap<String, String>,
    /// Whether the user asked for remote images.
    pub allows_remote: bool,
    /// The origin that serves the document. It counts as no remote image's source, since it gets the user's cookie.
    pub own_origin: String,
}

/// A whole document for a sandboxed frame.
///
/// Its root element has `data-blocked-images` if remote images were removed, `data-colors` if the message sets any
/// colour, and `data-simplified` if only the text is left.
#[must_use]
pub fn document(html: &str, images: Images) -> String {
    let Some(survey) = Survey::of(html) else {
        return format!(
            "<!DOCTYPE html><html data-simplified><head>{HEAD}</head><body>{}</body></html>",
            text_only(html)
        );
    };
    let policy = Arc::new(Policy {
        images: Some(images),
        ..Policy::default()
    });
    let content = clean(html, &policy);
    let sheets: String = survey
        .sheets
        .iter()
        .map(|(media, text)| css::sheet(media, text, &policy))
        .collect();
    let body = attributes(&survey.body_attributes, BODY_ATTRIBUTES, &policy);
    let mut root = attributes(&survey.root_attributes, "dir lang", &policy);
    if policy.has_blocked_images.load(Relaxed) {
        root += " data-blocked-images";
    }
    if policy.has_colors.load(Relaxed) {
        root += " data-colors";
    }
    format!("<!DOCTYPE html><html{root}><head>{HEAD}<style>{sheets}</style></head><body{body}>{content}</body></html>")
}

/// A fragment for the editor, which loads nothing and has no style sheet or id that could affect the text around it.
///
/// `cid:` URLs are kept. A remote image has `data-remote-src` in place of `src`.
#[must_use]
pub fn fragment(html: &str) -> String {
    match Survey::of(html) {
        Some(_) => clean(html, &Arc::default()).replace(&format!(" src=\"{REMOTE_MARK}"), " data-remote-src=\""),
        None => text_only(html),
    }
}

fn clean(html: &str, policy: &Arc<Policy>) -> String {
    let mut builder = ammonia::Builder::empty();
    if policy.is_for_editor() {
        builder.link_rel(None);
    } else {
        builder
            .set_tag_attribute_value("a", "target", "_blank")
            .set_tag_attribute_value("area", "target", "_blank");
    }
    let policy = Arc::clone(policy);
    builder
        .add_tags(TAGS.split(' '))
        .add_clean_content_tags(TAGS_REMOVED_WITH_CONTENT.split(' '))
        .generic_attributes(ATTRIBUTES.split(' ').collect())
        .tag_attributes(
            TAG_ATTRIBUTES
                .iter()
                .map(|(tag, names)| (*tag, names.split(' ').collect()))
                .collect(),
        )
        .url_schemes(LINK_SCHEMES.iter().copied().chain(["cid", "data"]).collect())
        .attribute_filter(move |_, name, value| policy.attribute(name, value).map(Cow::Owned))
        .clean(html)
        .to_string()
}

fn attributes(given: &[Attribute], allowed: &str, policy: &Policy) -> String {
    let write = |name: &str| {
        let attribute = given.iter().find(|it| &*it.name.local == name)?;
        Some(format!(
            " {name}=\"{}\"",
            escape(&policy.attribute(name, &attribute.value)?)
        ))
    };
    allowed.split(' ').filter_map(write).collect()
}

fn text_only(html: &str) -> String {
    let text = mail_parser::decoders::html::html_to_text(html);
    format!("<div style=\"white-space:pre-wrap;\">{}</div>", escape(&text))
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}

/// The message's own rules come later and override these.
const HEAD: &str = "<meta charset=\"utf-8\"><meta name=\"viewport\" content=\"width=device-width\"><style>\
    html{font:15px/normal system-ui,sans-serif;overflow-wrap:break-word}body{margin:0}pre{white-space:pre-wrap}\
    :where(img[src]:not(table img)){max-width:100%;object-fit:contain}\
    :where(blockquote[type=cite]){margin:.5em 0;padding-inline-start:.8em;border-inline-start:2px solid #8888}</style>";

const TAGS: &str = "a abbr acronym address area article aside b bdi bdo big blockquote br caption center cite code col \
    colgroup dd del details dfn div dl dt em fieldset figcaption figure font footer h1 h2 h3 h4 h5 h6 header hr i img \
    ins kbd label legend li main map mark nav nobr ol p pre q rp rt ruby s samp section small span strike strong sub \
    summary sup table tbody td tfoot th thead time tr tt u ul var wbr";

const TAGS_REMOVED_WITH_CONTENT: &str =
    "iframe math noembed noframes noscript script select style svg template textarea title xml";

const ATTRIBUTES: &str = "align aria-hidden aria-label background bgcolor border bordercolor cellpadding cellspacing \
    class clear color colspan dir face headers height hidden hspace id lang noshade nowrap open reversed role rowspan \
    rules scope size span start style title type valign value vspace width";

/// An image has no `name`, which would hide the document's property of that name from the webmail's script.
const TAG_ATTRIBUTES: &[(&str, &str)] = &[
    ("a", "href name"),
    ("area", "alt coords href shape"),
    ("img", "alt data-remote-src src usemap"),
    ("map", "name"),
];

const BODY_ATTRIBUTES: &str = "background bgcolor class dir id lang link style text vlink";
