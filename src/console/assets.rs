//! The static assets that pages reference. They are the same for all users and require no login.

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

/// An FNV-1a hash of the assets. It changes with their content, so browsers can cache them indefinitely.
const ASSETS_HASH: u32 = {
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

/// The URL of an asset under `root`.
pub(crate) fn asset_url(root: &str, name: &str) -> String {
    format!("{root}assets/{name}?v={ASSETS_HASH:08x}")
}

pub(crate) fn asset(name: &str) -> Option<WebResponse> {
    // Browsers request this path when a response specifies no icon.
    let name = if name == "favicon.ico" { "icon.svg" } else { name };
    let (_, content_type, text) = FILES.iter().find(|file| file.0 == name)?;
    Some(WebResponse::new(200, content_type, *text).with_header("cache-control", "max-age=31536000, immutable"))
}
