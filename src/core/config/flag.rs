//! The flag of a setting, with its help.

use clap::{Arg, ArgAction};

use super::{Setting, allowed::ValueKind};

/// The settings that `-h` shows, each with a short line. `--help` shows all settings.
const SHORT_HELP: [(&str, &str); 9] = [
    ("name", "Name of the node, unique in its cluster"),
    ("data", "Data directory"),
    ("http", "Address for HTTP clients"),
    ("peer", "Address for other nodes"),
    ("seeds", "Peer address of a node to join"),
    ("join", "String from `grapevine cluster invite`"),
    ("tls_cert", "Certificate chain, in PEM"),
    ("tls_key", "Private key, in PEM"),
    ("cluster_secret_file", "Secret from `grapevine secret new`"),
];

impl Setting {
    /// Returns the flag for a command line. Its value is any text, because a value is checked in
    /// one place, whether it comes from a flag, a variable or the file.
    #[must_use]
    pub fn to_arg(&self) -> Arg {
        self.to_arg_with(None)
    }

    /// Like [`Self::to_arg`], for a command that may have its `own_default`.
    #[must_use]
    pub fn to_arg_with(&self, own_default: Option<&str>) -> Arg {
        let about = self.about();
        let allowed = self.allowed();
        let variable = self.variable();
        let default = own_default.or(self.default());
        let default = default.map_or_default(|default| format!("; default {default}"));
        let short = SHORT_HELP.iter().find(|(key, _)| *key == self.key);
        let short = short.map(|(_, help)| match own_default.or(self.default_value) {
            Some(value) => format!("{help} [default: {value}]"),
            None => (*help).to_owned(),
        });
        let arg = Arg::new(self.key)
            .long(self.flag().split_off(2))
            .value_name(self.value_name)
            .help_heading(self.heading)
            .long_help(format!("{about}: {allowed}{default} [env: {variable}]"))
            .hide_short_help(short.is_none())
            .help(short.unwrap_or_else(|| about.to_owned()));
        if self.is_list() {
            arg.action(ArgAction::Append)
        } else if self.kind == ValueKind::Switch {
            arg.num_args(0..=1).default_missing_value("true")
        } else {
            arg
        }
    }
}
