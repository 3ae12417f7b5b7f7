use fuzz_target::Target;

use crate::fuzzing::{HASHES, TARGETS};
use crate::{Hash, Users};

const PASSWORD: &str = "pä:ss word, longer than 16";

#[test]
fn each_kind_of_hash_accepts_only_its_password() {
    for text in HASHES {
        let hash: Hash = text.parse().unwrap();
        assert!(hash.verify(PASSWORD.as_bytes()), "{text}");
        for wrong in ["", "pä:ss word, longer than 17", text] {
            assert!(!hash.verify(wrong.as_bytes()), "{text} accepts {wrong}");
        }
    }
}

#[test]
fn spellings_of_one_file_are_equal() {
    let [ann, bob, ..] = HASHES;
    let plain = format!("ann:{ann}\nbob:{bob}\n");
    let expected = Users::parse(plain.as_bytes()).unwrap();

    for file in [
        format!("\u{feff}# staff\r\n\r\n  bob : {bob} \r\n\u{feff}ann:{ann}"),
        format!("ann:{ann}:Smith, Ann\nbob:{bob}:"),
        format!("ann:{ann}, bob:{bob}"),
        format!("  - ann:{ann} # Smith, Ann\n  - 'bob:{bob}'\t# until: May"),
        format!("\"ann:{ann},bob:{bob}\""),
        format!("[\"ann:{ann}\", \"bob:{bob}\"]"),
        format!("\"ann:{ann}\",\n\"bob\": \"{bob}\""),
        plain.replace('$', "$$"),
        plain.repeat(2),
    ] {
        assert_eq!(Users::parse(file.as_bytes()).unwrap(), expected, "{file}");
    }
}

#[test]
fn unusual_names_are_kept() {
    for name in ["-ann", "o'neil'", "[ann]", "ann #2", "YW4=", "users"] {
        let users = Users::parse(format!("{name}:{}", HASHES[0]).as_bytes()).unwrap();
        assert_eq!(users.iter().next().unwrap().0, name);
    }
}

#[test]
fn an_error_names_the_line_but_not_its_content() {
    for (file, expected) in [
        ("# nobody\n", "no users"),
        ("\nhunter2", "line 2 is not of the form"),
        ("ann:hunter2", "line 1 has a plain password"),
        ("ann:", "line 1 has a plain password"),
        ("ann:iV8ZNXpQhTyBs", "DES"),
        ("ann:$apr1$hunter2", "damaged"),
        ("users:\n- ann:hunter2", "line 1 begins with a key"),
        (&format!("USERS=ann:{}", HASHES[0]), "begins with a key"),
        (&format!("- 'basicauth.users=ann:{}'", HASHES[0]), "begins with a key"),
        (&format!("LOGIN: ann:{}", HASHES[0]), "begins with a key"),
        (&format!("ann:{}", HASHES[0].replace("$05$", "$15$")), "cost above 14"),
        (&format!("ann:{}", HASHES[5].replace("1000", "1000001")), "rounds"),
        (&format!("ann:{}\nann:{}", HASHES[0], HASHES[1]), "line 2 repeats a user"),
    ] {
        let error = Users::parse(file.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{file}: {error}");
    }
}

#[test]
fn properties_hold_for_edited_seeds() {
    TARGETS.iter().for_each(Target::test);
}
