//! Finds the image that a user means. As in Docker, a name wins over the beginning of an id.

use super::name::{Name, short_name};
use super::store::CatalogEntry;
use crate::Error;

pub(super) struct Found<'a> {
    pub image: &'a CatalogEntry,
    /// The full name by which it was found; `None` if it was found by its id.
    pub name: Option<String>,
}

pub(super) fn find<'a>(catalog: &'a [CatalogEntry], given: &str) -> Result<Found<'a>, Error> {
    let name = Name::parse(given).map(|name| name.full());
    if let Ok(name) = &name
        && let Some(image) = catalog.iter().find(|image| has_name(image, name))
    {
        return Ok(Found { image, name: Some(name.clone()).filter(|name| !Name::is_of_id(name)) });
    }
    let digits = given.strip_prefix("sha256:").unwrap_or(given);
    let is_id = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let has_id =
        |image: &&CatalogEntry| image.id().split_once(':').is_some_and(|(_, id)| id.starts_with(digits));
    match Vec::from_iter(catalog.iter().filter(|_| is_id).filter(has_id))[..] {
        [image] => Ok(Found { image, name: None }),
        [] if is_id && (digits != given || name.is_err()) => {
            Err(Error::NoSuchImage { image: given.to_owned() })
        }
        [] => Err(Error::NoSuchImage { image: short_name(&name?).to_owned() }),
        _ => Err(Error::Reference {
            reference: given.to_owned(),
            reason: "several ids begin like this: give more digits".to_owned(),
        }),
    }
}

fn has_name(image: &CatalogEntry, full: &str) -> bool {
    match full.split_once('@') {
        Some((repository, digest)) => {
            digest == image.id() && (Name::is_of_id(full) || image.repositories().contains(repository))
        }
        None => image.names.iter().any(|stored| stored.tag.as_deref() == Some(full)),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::image::store::StoredName;

    /// An image whose id is `digits`, filled with zeros. A name that ends in `@` gets that digest.
    pub(in crate::image) fn image(digits: &str, names: &[&str]) -> CatalogEntry {
        let mut image = CatalogEntry::default();
        image.target.digest = format!("sha256:{digits:0<64}");
        for name in names {
            let name = Name::parse(&name.replace('@', &format!("@{}", image.id()))).unwrap().full();
            image.names.push(StoredName { tag: (!name.contains('@')).then(|| name.clone()), name });
        }
        image
    }

    #[test]
    fn an_image_is_found_by_a_name_a_digest_or_a_part_of_its_id() {
        let catalog = [image("abc", &["web:1"]), image("abd", &["abc"])];
        let id = catalog[0].id();
        let found = |given: &str| find(&catalog, given).map(|found| &found.image.id()[7..10]);
        for given in
            ["web:1", "docker.io/library/web:1", &format!("web@{id}"), id, &id[7..], "abc0", "sha256:abc"]
        {
            assert_eq!(found(given).unwrap(), "abc", "{given}");
        }
        assert_eq!(found("abc").unwrap(), "abd");
        assert_eq!(found("web").unwrap_err().to_string(), "No such image: web:latest");
        for given in [&format!("other@{id}"), "sha256:ff", &"f".repeat(64)] {
            assert!(matches!(found(given), Err(Error::NoSuchImage { .. })), "{given}");
        }
        for given in ["ab", "", "Web"] {
            assert!(matches!(found(given), Err(Error::Reference { .. })), "{given}");
        }
    }
}
