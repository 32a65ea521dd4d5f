//! Generates the lists of settings and commands. `tests/process/monitoring/metrics.rs` generates
//! the metrics.

use grapevine_config::SETTINGS;

use crate::support::reference::check_page;

#[test]
fn the_list_of_settings_is_current() {
    let introduction = "A flag overrides a variable, and a variable overrides the `--config` file.";
    let mut lines = vec![introduction.to_owned()];
    for setting in SETTINGS.iter() {
        let arg = setting.to_arg();
        let heading = format!("\n## {}\n", arg.get_help_heading().unwrap_or("Other"));
        if !lines.contains(&heading) {
            lines.push(heading);
        }
        let help = arg.get_long_help().expect("a help text").to_string();
        let (help, _) = help.split_once(" [env:").expect("a variable");
        let key = setting.key();
        let flag = setting.flag();
        let variable = setting.variable();
        lines.push(format!(
            "- **`{key}`** (`{flag}`, `{variable}`)\\\n  {help}."
        ));
    }
    check_page("Settings", &lines);
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "the page shows the commands of Linux"
)]
fn the_list_of_commands_is_current() {
    let introduction = "The options of a command also apply to its subcommands. \
        `serve`, `dev` and `restore` also take [settings](settings.md).";
    let mut lines = vec![introduction.to_owned()];
    let mut stack = vec![("grapevine".to_owned(), grapevine_cli::command())];
    while let Some((path, command)) = stack.pop() {
        let children = command
            .get_subcommands()
            .filter(|child| !child.is_hide_set());
        let children =
            children.map(|child| (format!("{path} {}", child.get_name()), child.clone()));
        stack.extend(children.collect::<Vec<_>>().into_iter().rev());
        let level = "#".repeat(path.split(' ').count().max(2));
        let about = command.get_long_about().or(command.get_about()).cloned();
        let has_settings = ["serve", "dev", "restore"].map(|name| format!("grapevine {name}"));
        let has_settings = has_settings.contains(&path);
        let command = command.bin_name(&path).about(about.unwrap_or_default());
        let mut command = command.disable_help_flag(true).mut_args(|arg| {
            // Settings have a heading, unlike the flag `--insecure` of `restore`.
            let is_setting = has_settings
                && arg.get_help_heading().is_some()
                && SETTINGS.iter().any(|setting| arg.get_id() == setting.key());
            let is_hidden = is_setting || arg.is_hide_set();
            let has_value = arg.get_action().takes_values();
            arg.hide(is_hidden).hide_env_values(has_value)
        });
        let help = command.render_help();
        lines.push(format!("\n{level} {path}\n\n```text\n{help}```"));
    }
    check_page("Commands", &lines);
}
