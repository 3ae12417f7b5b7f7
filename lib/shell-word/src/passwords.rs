//! Hides the likely passwords of a command line that goes into a log.
//!
//! A password may be quoted for a shell, for SQL and for JSON at once, so its end cannot be found. The line is cut where the
//! first one may begin.

use std::sync::LazyLock;

use regex::{Regex, RegexBuilder};

const HIDDEN: &str = "[hidden]";

/// The first group of each pattern ends where a password may begin. The patterns ignore letter case and white space.
const PATTERNS: [&str; 8] = [
    // An option, a variable, a key or a keyword that ends like this. The name of a file does not count.
    r#"( (?: ^ | [^a-z0-9_/.-] ) (?: [a-z0-9_-][a-z0-9_.-]* )?
         (?: pass | passwd | password | passphrase | secret | token | auth | authorization | identified | api_?key | [_-]key )
         [\s=:('"\\]+ ) [^\s=:('"\\]"#,
    // By itself, this is a command.
    r#"( pwd ['"\\]* \s* [=:] \s* ) \S"#,
    r"( :// [^\s/:@]* : ) \S* @",
    r"( (?: echo | printf ) \s ) .* \| .* passw",
    // These programs have short options for it.
    r"( (?: mysql | mariadb | mongo | sqlcmd | login ) .*? \s '? -p \s* ) \S",
    r"( (?: redis | valkey | keydb ) -cli .*? \s '? (?: -a | setuser ) \s )",
    r"( curl \s (?: .*? \s )? '? (?: -[a-z]*u | --user ) \s* ) \S* :",
    r"( ldap .*? \s '? -w \s* ) \S",
];

static REGEXES: LazyLock<[Regex; PATTERNS.len()]> = LazyLock::new(|| {
    PATTERNS.map(|pattern| {
        let mut builder = RegexBuilder::new(pattern);
        builder.case_insensitive(true).ignore_whitespace(true).dot_matches_new_line(true);
        builder.build().expect("the patterns are valid")
    })
});

/// Like [`join`](super::join), but replaces everything from the first likely password on.
pub fn join_without_passwords<'a>(words: impl Iterator<Item = &'a str>) -> String {
    let line = super::join(words);
    let beginnings = REGEXES.iter().filter_map(|regex| Some(regex.captures(&line)?.get(1)?.end()));

    match beginnings.min() {
        Some(beginning) => format!("{}{HIDDEN}", line[..beginning].trim_end_matches(['\'', '"', '\\'])),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `|` separates the words.
    fn logged(command: &str) -> String {
        join_without_passwords(command.split('|'))
    }

    #[test]
    fn the_usual_ways_to_pass_a_password_are_hidden() {
        let commands = [
            "psql|-c|alter user postgres password 'hunter2'",
            "psql|-c|ALTER ROLE app WITH ENCRYPTED PASSWORD\n'a b hunter2'",
            "psql|postgres://app:hunter2@db/shop",
            "env|PGPASSWORD=hunter2|psql",
            "sh|-c|MYSQL_PWD=hunter2 mysql",
            "mysql|-uroot|-phunter2",
            "mariadb-dump|-phunter2$|shop",
            "mysql|-e|CREATE USER app IDENTIFIED BY 'hunter2'",
            "mongosh|-u|root|-p|hunter2",
            "mongosh|--eval|db.createUser({user: 'app', pwd: 'hunter2'})",
            "mongosh|--eval|db.changeUserPassword('app', 'hunter2')",
            "redis-cli|-a|hunter2|ping",
            "redis-cli|AUTH|hunter2",
            "redis-cli|config|set|requirepass|hunter2",
            "valkey-cli|acl|setuser|app|on|>hunter2",
            "rabbitmqctl|change_password|app|hunter2",
            "htpasswd|-b|users|ada|hunter2",
            "ldapsearch|-x|-w|hunter2",
            "curl|-u|ada:hunter2|web",
            "curl|-fsSu|ada:hunter2|web",
            "curl|-H|Authorization: Bearer hunter2|web",
            "curl|-H|X-Api-Key: hunter2|web",
            r#"curl|-d|{"password":"hunter2"}|web"#,
            "curl|web/?token=hunter2",
            "app|--db-password|hunter2",
            "java|-Ddb.password=hunter2|-jar|app.jar",
            "env|AWS_SECRET_ACCESS_KEY=hunter2|aws",
        ];
        for command in commands {
            let line = logged(command);
            assert!(line.ends_with(HIDDEN) && !line.contains("hunter2"), "{line}");
        }

        let piped = join_without_passwords(["sh", "-c", "echo ada:hunter2 | chpasswd"].into_iter());
        assert_eq!(piped, "sh -c 'echo [hidden]");
        assert_eq!(logged(commands[0]), "psql -c 'alter user postgres password [hidden]");
    }

    #[test]
    fn other_commands_are_kept_whole() {
        for command in [
            "df|-h",
            "cat|/run/secrets/db_password|/etc/passwd|/etc/hosts",
            "sh|-c|pwd && mkdir -p /data/keys",
            "curl|-s|http://web:8080/health",
            "mysql|-uroot|-p",
            "redis-cli|keys|*",
            "psql|--password",
        ] {
            assert_eq!(logged(command), crate::join(command.split('|')));
        }
    }
}
