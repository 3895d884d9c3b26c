//! The files that pages refer to. They are the same for everyone, and need no login.

use ottla_web::WebResponse;

const FILES: [(&str, &str, &str); 3] = [
    (
        "console.css",
        "text/css; charset=utf-8",
        concat!(include_str!("assets/console.css"), include_str!("assets/charts.css")),
    ),
    (
        "console.js",
        "text/javascript; charset=utf-8",
        concat!(include_str!("assets/console.js"), include_str!("assets/charts.js")),
    ),
    ("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
];

/// Changes with the files, so that a browser may keep them for ever (FNV-1a).
const EDITION: u32 = {
    let mut hash = 0x811c_9dc5_u32;
    let mut file = 0;
    while file < FILES.len() {
        let mut bytes = FILES[file].2.as_bytes();
        while let [byte, rest @ ..] = bytes {
            hash = (hash ^ *byte as u32).wrapping_mul(0x0100_0193);
            bytes = rest;
        }
        file += 1;
    }
    hash
};

/// The address of a file below `root`.
pub(crate) fn asset_url(root: &str, name: &str) -> String {
    format!("{root}assets/{name}?v={EDITION:08x}")
}

pub(crate) fn asset(name: &str) -> Option<WebResponse> {
    // Browsers ask for this beside a response that names no icon.
    let name = if name == "favicon.ico" { "icon.svg" } else { name };
    let (_, content_type, text) = FILES.iter().find(|file| file.0 == name)?;
    Some(WebResponse::new(200, content_type, *text).with_header("cache-control", "max-age=31536000, immutable"))
}
