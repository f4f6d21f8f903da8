//! The sanitiser. Its output is tokenized again, as a browser would, and must run and load nothing.

use cssparser::{ParseError, Parser, Token as Css};
use html5ever::tokenizer::{BufferQueue, Token, TokenSink, TokenSinkResult, Tokenizer};
use url::Url;

/// A message's HTML. Returns whether a link or image is left.
pub(crate) fn html(data: &[u8]) -> bool {
    let html = String::from_utf8_lossy(data);
    check_markup(&sanitize::fragment(&html));
    let document = checked_document(&html);
    document.contains(" href=") || document.contains(" src=")
}

/// CSS as a style sheet and as an attribute. Returns whether a colour is left.
pub(crate) fn css(data: &[u8]) -> bool {
    let css = String::from_utf8_lossy(data);
    let attribute = css.replace('&', "&amp;").replace('"', "&quot;");
    checked_document(&format!("<p style=\"{attribute}\"></p><style>{css}</style>")).contains(" data-colors")
}

fn checked_document(html: &str) -> String {
    let parts = [("logo".to_owned(), PART.to_owned())].into();
    let document = sanitize::document(
        html,
        sanitize::Images {
            parts,
            ..Default::default()
        },
    );
    let (root, rest) = document.split_once("<head>").unwrap();
    let (head, body) = rest.split_once("</head>").unwrap();
    for sheet in head.split("<style>").skip(1) {
        let sheet = sheet.strip_suffix("</style>").unwrap();
        assert!(!sheet.contains('<'), "{sheet}");
        check_css(&mut Parser::new(sheet));
    }
    check_markup(&format!("{root}{body}"));
    document
}

fn check_markup(html: &str) {
    let (tokenizer, queue) = (Tokenizer::new(Browser, Default::default()), BufferQueue::default());
    queue.push_back(html.into());
    let _ = tokenizer.feed(&queue);
    tokenizer.end();
}

struct Browser;

impl TokenSink for Browser {
    type Handle = ();

    fn process_token(&self, token: Token, _: u64) -> TokenSinkResult<()> {
        let Token::TagToken(tag) = token else {
            return TokenSinkResult::Continue;
        };
        assert!(!ACTIVE_ELEMENTS.split(' ').any(|name| name == &*tag.name), "{tag:?}");
        for attribute in &tag.attrs {
            let value: &str = &attribute.value;
            match &*attribute.name.local {
                "style" => check_css(&mut Parser::new(value)),
                "src" | "background" => check_image(value),
                "href" if !value.starts_with('#') => {
                    let url = Url::parse(value).unwrap();
                    assert!(
                        !["javascript", "vbscript", "data", "blob", "file"].contains(&url.scheme()),
                        "{url}"
                    );
                }
                name => assert!(
                    !name.starts_with("on") && !["srcset", "ping"].contains(&name),
                    "{tag:?}"
                ),
            }
        }
        TokenSinkResult::Continue
    }
}

fn check_css(input: &mut Parser<'_>) {
    // The first token of the declaration or rule.
    let mut first = None;
    while let Ok(token) = input.next().cloned() {
        assert!(!token.is_parse_error(), "{token:?}");
        let is_any = |name: &str, names: &str| names.split(' ').any(|it| it.eq_ignore_ascii_case(name));
        match (&token, &first) {
            (Css::AtKeyword(name), _) => assert_eq!(&**name, "media"),
            (Css::UnquotedUrl(url), _) => check_image(url),
            (Css::Function(name), _) => assert!(!is_any(name, "expression image image-set -webkit-image-set src")),
            (Css::Semicolon, Some(Css::Ident(name))) => assert!(!is_any(name, "position transform content behavior")),
            _ => {}
        }
        if matches!(
            token,
            Css::Function(_) | Css::ParenthesisBlock | Css::SquareBracketBlock | Css::CurlyBracketBlock
        ) {
            let checked = input.parse_nested_block(|input| {
                match &token {
                    Css::Function(name) if is_any(name, "url") => check_image(input.expect_string().unwrap()),
                    _ => check_css(input),
                }
                Ok::<(), ParseError<()>>(())
            });
            checked.unwrap();
        }
        first = match token {
            Css::Semicolon | Css::CurlyBracketBlock => None,
            token => first.or(Some(token)),
        };
    }
}

fn check_image(text: &str) {
    let is_embedded = |url: Url| {
        let media_type = url.path().trim().to_ascii_lowercase();
        let is_raster = media_type.starts_with("image/") && !media_type.starts_with("image/svg");
        url.scheme() == "cid" || (url.scheme() == "data" && is_raster)
    };
    assert!(
        text == PART || Url::parse(text).is_ok_and(is_embedded),
        "it loads {text:?}"
    );
}

const PART: &str = "/part/2";

/// These run, load or submit something, or change how the markup after them is tokenized.
const ACTIVE_ELEMENTS: &str = "audio base button embed form frame iframe image input link math meta noembed noframes \
    noscript object plaintext script source style svg template textarea title video xmp";
