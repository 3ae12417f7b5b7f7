//! Stands in for restic on a folder. A repository has restic's top-level layout, and each snapshot is a plain tree in `data`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use serde_json::{Value, json};

struct Call<'a> {
    repository: PathBuf,
    /// The command and its arguments.
    words: Vec<&'a str>,
    directory: Option<&'a Path>,
    input: Option<&'a File>,
}

pub fn run(command: &Command, input: Option<&File>) -> Result<Vec<u8>, String> {
    let arguments = Vec::from_iter(command.get_args().map(|argument| argument.to_str().unwrap()));
    let Some(repository) = arguments.iter().find_map(|it| it.strip_prefix("--repo=local:")) else {
        assert_eq!(arguments, ["version"]);
        return Ok("restic 0.18.0 compiled with go1.24.1 on linux/amd64\n".into());
    };

    let words = arguments.iter().copied().skip_while(|word| *word != "--json").skip(1).collect();
    let call = Call { repository: repository.into(), words, directory: command.get_current_dir(), input };
    match (call.words[0], call.repository.join("config").exists()) {
        ("init", true) => Err("Fatal: create repository failed: config file already exists".into()),
        ("init", false) | (_, true) => call.run().map_err(|error| format!("Fatal: {error}")),
        (_, false) => Err("Fatal: unable to open config file: stat config: no such file or directory".into()),
    }
}

impl Call<'_> {
    fn run(&self) -> io::Result<Vec<u8>> {
        match self.words[0] {
            "init" => self.init()?,
            "backup" => return Ok(format!("{}\n", self.back_up()?).into()),
            "snapshots" => return Ok(self.snapshots()?.to_string().into()),
            "dump" => {
                return fs::read(
                    self.tree(self.operands()[0])?.join(self.operands()[1].trim_start_matches('/')),
                );
            }
            "restore" => drop(copy(&self.tree(self.operands()[0])?, Path::new(self.value_of("--target")))?),
            "forget" => self.operands().iter().try_for_each(|id| self.forget(id))?,
            "list" => return self.list(self.words[1]),
            "cat" => return fs::read(self.repository.join(self.words[1])),
            // The accidents take whole repositories.
            "check" | "prune" | "unlock" => {}
            _ => panic!("the stand-in for restic lacks {:?}", self.words),
        }
        Ok(Vec::new())
    }

    fn operands(&self) -> &[&str] {
        self.words.rsplit(|word| *word == "--").next().unwrap()
    }

    fn value_of(&self, flag: &str) -> &str {
        self.words.iter().skip_while(|word| **word != flag).nth(1).unwrap()
    }

    fn init(&self) -> io::Result<()> {
        for folder in ["data", "keys", "snapshots"] {
            fs::create_dir_all(self.repository.join(folder))?;
        }
        fs::write(self.repository.join("keys").join(random_id()), "")?;
        fs::write(self.repository.join("config"), random_id())
    }

    fn back_up(&self) -> io::Result<Value> {
        let id = random_id();
        let tree = self.repository.join("data").join(&id);
        fs::create_dir(&tree)?;

        let mut sizes = Vec::new();
        if let Some(directory) = self.directory {
            for entry in self.operands() {
                sizes.extend(copy(&directory.join(entry), &tree.join(entry))?);
            }
        } else {
            let input = self.input.expect("the simulation streams no images");
            let mut bytes = vec![0; input.metadata()?.len() as usize];
            input.read_exact_at(&mut bytes, 0)?;
            sizes.push(bytes.len() as u64);
            fs::write(tree.join(self.value_of("--stdin-filename")), bytes)?;
        }

        let tags = Vec::from_iter(self.words.iter().filter_map(|word| word.strip_prefix("--tag=")));
        let time = humantime::format_rfc3339_nanos(SystemTime::now()).to_string();
        let snapshot = json!({ "id": id, "time": time, "tags": tags });
        fs::write(self.repository.join("snapshots").join(&id), snapshot.to_string())?;

        let bytes: u64 = sizes.iter().sum();
        Ok(json!({
            "message_type": "summary",
            "snapshot_id": id,
            "total_files_processed": sizes.len(),
            "total_bytes_processed": bytes,
            "data_added": bytes,
        }))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<u8>> {
        let files = fs::read_dir(self.repository.join(folder))?;
        let lines = files.map(|file| Ok(format!("{}\n", file?.file_name().display())));
        lines.collect::<io::Result<String>>().map(String::into_bytes)
    }

    fn snapshots(&self) -> io::Result<Value> {
        let files = fs::read_dir(self.repository.join("snapshots"))?;
        files.map(|file| Ok(serde_json::from_slice::<Value>(&fs::read(file?.path())?)?)).collect()
    }

    fn tree(&self, id: &str) -> io::Result<PathBuf> {
        let missing = || io::Error::other(format!("no matching ID found for prefix {id:?}"));
        Some(self.repository.join("data").join(id)).filter(|tree| tree.exists()).ok_or_else(missing)
    }

    fn forget(&self, id: &str) -> io::Result<()> {
        fs::remove_dir_all(self.tree(id)?)?;
        fs::remove_file(self.repository.join("snapshots").join(id))
    }
}

fn random_id() -> String {
    format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())
}

/// Returns the sizes of the files.
fn copy(source: &Path, target: &Path) -> io::Result<Vec<u64>> {
    if !source.is_dir() {
        return Ok(vec![fs::copy(source, target)?]);
    }

    fs::create_dir_all(target)?;
    let mut sizes = Vec::new();
    for entry in fs::read_dir(source)? {
        let name = entry?.file_name();
        sizes.extend(copy(&source.join(&name), &target.join(&name))?);
    }
    Ok(sizes)
}
