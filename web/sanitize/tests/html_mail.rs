//! What the sanitiser keeps, what it removes, and its limits.

use sanitize::{Images, document, fragment};

fn shown(html: &str, allows_remote: bool) -> String {
    let parts = [("logo@example.org".to_owned(), "/part/2".to_owned())].into();
    document(
        html,
        Images {
            parts,
            allows_remote,
            own_origin: "https://mail.example.org".to_owned(),
        },
    )
}

#[track_caller]
fn assert_has(html: &str, pieces: &[&str]) {
    for piece in pieces {
        assert!(html.contains(piece), "no {piece} in {html}");
    }
}

#[test]
fn a_newsletter_keeps_its_layout() {
    let html = r##"<!DOCTYPE html><html dir=rtl><head><title>Title</title><style>
        @media only screen and (max-width:600px){td[class="a"]>p{width:100% !important}}</style>
        <style media=print>#b{display:none}</style></head><body bgcolor="#001e50" style="color:#1e5">
        <table width=600 cellpadding=0><td background="cid:logo%40example.org"><img src="CID:logo@example.org">
        <img src="data:image/png;base64,AAAA"><a href="//example.net/?a&b">x</a></table>"##;
    let html = shown(html, false);
    assert_has(
        &html,
        &[
            r#"<html dir="rtl" data-colors>"#,
            r#"@media only screen and (max-width:600px){td[class="a"]>p{width:100% !important;}}"#,
            "@media print{#b{display:none;}}",
            r##"<body bgcolor="#001e50" style="color:#1e5;">"##,
            r#"<table width="600" cellpadding="0"><tbody><tr><td background="/part/2"><img src="/part/2">"#,
            r#"<img src="data:image/png;base64,AAAA">"#,
            r#"<a href="https://example.net/?a&amp;b" target="_blank" rel="noopener noreferrer">"#,
        ],
    );
    assert!(!html.contains("Title"));
}

#[test]
fn outlook_keeps_its_styles() {
    let html = r#"<style><!-- /* Fonts */ @font-face{font-family:Calibri;panose-1:2 15} @list l0:level1{mso-x:"%1\)"}
        p.MsoNormal{margin:0cm;mso-style-priority:99;margin-bottom:.0001pt;font-family:"Calibri",sans-serif} --></style>
        <!--[if gte mso 9]><xml>96</xml><![endif]--><p class=MsoNormal><![if !supportLists]>1.<![endif]><o:p>&nbsp;</o:p>"#;
    assert_has(
        &shown(html, false),
        &[
            r#"<style>p.MsoNormal{margin:0cm;margin-bottom:0.0001pt;font-family:"Calibri",sans-serif;}</style>"#,
            r#"<p class="MsoNormal">1.&nbsp;</p>"#,
        ],
    );
}

#[test]
fn remote_images_wait_for_the_user() {
    for html in [
        "<img src=https://example.net/a>",
        "<img src=' //example.net/a'>",
        "<body background=https://example.net/a>",
        r"<p style='background:red \75rl(https://example.net/a)'>",
        "<style>@media print{li{list-style-image:URL( 'https://example.net/a' )}}</style>",
    ] {
        let blocked = shown(html, false);
        assert!(
            blocked.contains("data-blocked-images") && !blocked.contains("example.net"),
            "{blocked}"
        );
        assert_has(&shown(html, true), &["https://example.net/a"]);
    }
}

#[test]
fn active_content_is_removed_even_with_remote_images() {
    for html in [
        "<script>evil</script><body onload=evil><html manifest=evil><img onerror=evil name=evil srcset=evil>",
        "<a href='java\nscript:evil' ping=https://evil.example>a</a><a href=data:text/html,evil>b</a><a href=/evil>",
        r"<img src=/evil><img src=\evil><img src=https://MAIL.example.org:443/evil><img src=data:image/svg+xml,evil>",
        "<base href=https://evil.example><meta http-equiv=refresh content=0;evil><link rel=prefetch href=evil>",
        "<form action=https://evil.example><input name=evil><button formaction=evil></form><object data=evil>",
        "<svg><style>evil{color:red}</style><a href=https://evil.example></svg><math href=evil>evil</math>",
        "<noscript><p title='</noscript><img src=x onerror=evil>'>",
        "<style>@import 'evil';@font-face{src:url(https://evil.example)}@keyframes evil{to{color:red}}</style>",
        r"<style>p{font-family:'\3c/style>evil'} \3c evil{color:red} p{a{color:evil}}</style>",
        "<style media='all{}@import evil;'>p{color:red}</style>",
        "<p style=\"width:expression(evil);background:image-set('evil' 1x);position:evil;behavior:url(evil)\">",
        "<p style='--a:url(https://evil.example);border-image:url(https://evil.example);height:calc(evil + 1vh)'>",
    ] {
        for clean in [
            shown(html, true),
            fragment(html).replace("data-remote-src=\"https://mail.example.org/evil", ""),
        ] {
            assert!(!clean.contains("evil"), "{clean}");
        }
    }
}

#[test]
fn rewriting_joins_no_tokens_and_ends_no_attribute() {
    assert!(!shown("<p style='background:url/**/(a)'>", false).contains("url("));
    assert_has(
        &shown("<body class='\" onload=\"a'>", false),
        &["<body class=\"&quot; onload=&quot;a\">"],
    );
}

#[test]
fn a_fragment_loads_nothing_and_is_stable() {
    let html = "<style>p{color:red}</style><blockquote type=cite id=a style='background:red url(https://example.net)'>\
        <img src=cid:a@b><img src=https://example.net/a> src=\"\0";
    let expected = "<blockquote type=\"cite\" style=\"background:red none;\"><img src=\"cid:a@b\">\
        <img data-remote-src=\"https://example.net/a\"> src=\"</blockquote>";
    assert_eq!(fragment(html), expected);
    assert_eq!(fragment(expected), expected);
}

#[test]
fn expensive_html_is_reduced_to_its_text() {
    let numbered = |pattern: &str, count| {
        (0..count)
            .map(|n: u32| pattern.replace('#', &n.to_string()))
            .collect::<String>()
    };
    for (name, html) in [
        ("deep", "<div>".repeat(1_000_000)),
        ("wide", "<br>".repeat(500_001)),
        ("long", "a".repeat(32 << 20)),
        ("searches", "<span>".repeat(2000) + &"</x>".repeat(1_000_000)),
        ("attributes", format!("<p {}>", numbered("a# ", 1_000_000))),
        (
            "attributes without spaces",
            format!("<p {}>", numbered("a#=''", 1_000_000)),
        ),
        ("root attributes", numbered("<html a#>", 100_000)),
        (
            "reopened elements",
            format!("<p>{}{}", numbered("<b id=#>", 500), "<p>x".repeat(100_000)),
        ),
        (
            "reopened values",
            format!("<p><b title={}>{}", "a".repeat(1_000_000), "<p>x".repeat(10_000)),
        ),
        ("markers", "<table><td><object></table>".repeat(50_000)),
    ] {
        let html = shown(&format!("{html}<br>&lt;end"), false);
        assert!(html.contains("data-simplified") && html.contains("&lt;end"), "{name}");
    }
}

#[test]
fn large_ordinary_html_keeps_its_markup() {
    for html in [
        format!(
            "<table>{}</table>",
            "<tr><td class=a><b>1</b><td style='color:red'>2".repeat(20_000)
        ),
        "<blockquote><div><font face=Arial>a".repeat(300),
        format!("<img src='data:image/png;base64,{}'>", "AA/A".repeat(2_000_000)),
    ] {
        assert_has(&shown(&format!("{html}<i>end</i>"), false), &["<i>end</i>"]);
    }
}

#[test]
fn deep_css_is_dropped() {
    for opening in ["@media{", "(", "[", "{", "calc("] {
        let deep = opening.repeat(100_000);
        let html = shown(
            &format!("<style>a{{color:red}}{deep}</style><p style='color:blue;width:{deep}'>"),
            false,
        );
        assert_has(&html, &["a{color:red;}", "<p style=\"color:blue;\">"]);
        assert!(html.len() < 2000);
    }
}
