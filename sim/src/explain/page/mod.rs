//! Renders a picture as a self-contained HTML page.

use super::picture::Picture;
use serde::Serialize;
use std::time::Duration;

/// The data for the page's script.
#[derive(Serialize)]
struct Data<'a> {
    #[serde(flatten)]
    picture: &'a Picture,
    /// Of flight recordings: the wall-clock time of the picture's start, in microseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    origin: Option<u128>,
}

/// The page of a picture: HTML that opens offline, with all it needs inside.
///
/// # Errors
/// The picture cannot be serialised.
pub fn html(picture: &Picture) -> Result<String, serde_json::Error> {
    html_at(picture, None)
}

/// The same. With an `origin`, the picture is of flight recordings and shows wall-clock times.
pub(crate) fn html_at(picture: &Picture, origin: Option<Duration>) -> serde_json::Result<String> {
    let origin = origin.map(|origin| origin.as_micros());
    // Inside a script element only `</` could end it early; JSON may write it as `<\/`.
    let data = serde_json::to_string(&Data { picture, origin })?
        .replace("</", "<\\/")
        .replace("<!--", "<\\u0021--");
    let title = escape(&format!("{} – doyen-sim", picture.name));
    // The data goes in last, so that nothing in it is mistaken for a placeholder.
    Ok(include_str!("page.html")
        .replace("{{title}}", &title)
        .replace("{{style}}", include_str!("page.css"))
        .replace("{{library}}", include_str!("vendor/d3.min.js"))
        .replace("{{script}}", include_str!("page.js"))
        .replace("{{picture}}", &data))
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "only tests use it")]
mod tests {
    use super::*;

    #[test]
    fn escaped_and_self_contained() {
        let picture = Picture {
            name: "<b>".to_owned(),
            story: "</script><script>alert(1)</script><!--".to_owned(),
            ..Picture::default()
        };
        let page = html(&picture).unwrap();
        assert!(!page.contains("</script><script>alert"));
        assert!(page.contains("<title>&lt;b&gt; – doyen-sim</title>"));
        assert!(!page.contains("{{"));
        for outside in ["<script src", "<link", "<img", "<iframe", "@import"] {
            assert!(
                !page.contains(outside),
                "the page must not load anything with {outside}"
            );
        }
    }
}
