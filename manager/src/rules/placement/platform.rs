//! Compares the platform that an image is made for with the platform of a node.

use proto::model::Platform;

/// Returns whether a node with the platform `node` can run images for the platform `image`. A field that the image
/// leaves empty matches every node.
pub fn can_run(image: &Platform, node: &Platform) -> bool {
    let same_os = image.os.is_empty() || image.os.eq_ignore_ascii_case(&node.os);
    let (wanted, own) =
        (canonical_architecture(&image.architecture), canonical_architecture(&node.architecture));
    // A node pulls such an image if there is no better one.
    let is_predecessor = matches!((wanted.as_str(), own.as_str()), ("386", "amd64") | ("arm", "arm64"));
    same_os && (wanted.is_empty() || wanted == own || is_predecessor)
}

/// Returns Go's name of the architecture, which images carry. Nodes report the kernel's name.
pub fn canonical_architecture(architecture: &str) -> String {
    let lower = architecture.to_ascii_lowercase();
    let name = match lower.as_str() {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" | "arm64/v8" => "arm64",
        "armhf" | "armel" | "armv6l" | "armv7l" => "arm",
        "x86" | "i386" | "i486" | "i586" | "i686" => "386",
        _ => return lower,
    };
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn platform(os: &str, architecture: &str) -> Platform {
        Platform { os: os.into(), architecture: architecture.into() }
    }

    #[test]
    fn architectures_have_several_names() {
        let node = platform("linux", "x86_64");
        for (image, expected) in [
            (platform("linux", "amd64"), true),
            (platform("Linux", "x86_64"), true),
            (platform("", ""), true),
            (platform("", "AMD64"), true),
            (platform("linux", "386"), true),
            (platform("linux", "arm"), false),
            (platform("linux", "arm64"), false),
            (platform("windows", "amd64"), false),
        ] {
            assert_eq!(can_run(&image, &node), expected, "{image:?}");
        }
        for (image, node, expected) in [
            ("arm64", "aarch64", true),
            ("arm", "aarch64", true),
            ("amd64", "aarch64", false),
            ("arm64", "armv7l", false),
        ] {
            assert_eq!(
                can_run(&platform("linux", image), &platform("linux", node)),
                expected,
                "{image} on {node}"
            );
        }
    }
}
