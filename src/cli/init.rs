//! `grapevine init`: sets up the first hub of a new cluster.

use std::{io, iter, net::SocketAddr};

use anyhow::Context as _;
use clap::{Arg, Args};
use grapevine_config::{NodeConfig, SETTINGS, SettingValues, SetupDir};
use grapevine_node::{
    NodeError, advertised_addresses, belongs_to_cluster_with_secret, create_own_certificate,
};
use grapevine_secret::{Secret, Secrets, write_private};
use grapevine_service::access::random_first_token;

use crate::{local_node, serve::flags::SettingFlags, terminal::announce};

/// Set up the first machine of a new cluster
///
/// The command creates the settings, the cluster secret, an admin token and a certificate. The other
/// commands on this machine then find them. The hub listens on all addresses, and always requires a
/// token. Clients on other machines need TLS.
///
/// It takes the settings of `grapevine serve`, and saves those that you give as flags.
#[derive(Debug, Args)]
#[command(mut_args = with_hub_default, after_help = "Examples:\n  grapevine init\n  \
    grapevine init --discover\n  \
    grapevine init --advertise-peer hub1.example:7901")]
pub(super) struct Init {
    #[command(flatten)]
    settings: SettingFlags<true>,
}

impl Init {
    /// Runs the command.
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let layers = local_node::with_setup_as_owner(self.settings.layers()?)?;
        let mut config = layers.node_before_setup()?;
        let setup = config.setup();
        check_is_new(&config)?;
        check_data(&config).await?;
        config.cluster_secrets = Secrets::new(vec![Secret::random()])?;
        config.validate()?;
        let token = random_first_token()?.to_text();
        save(&config, layers.flags_to_save(), &token)
            .with_context(|| format!("cannot write to {}", setup.path().display()))?;
        // The saved settings have the addresses of a hub.
        let config = self.settings.layers()?.with_setup()?.node()?;
        create_own_certificate(&config)?;
        local_node::save_url(&config, config.http);
        announce(&self.summary(&config));
        Ok(())
    }

    fn summary(&self, config: &NodeConfig) -> String {
        let setup = config.setup();
        let token = config.first_token_file.clone();
        let token = token.unwrap_or_else(|| setup.first_token());
        let start = self.settings.start_commands(&setup);
        let sudo = local_node::sudo(&setup);
        format!(
            "{} is now the first hub of a new cluster.\n\n  \
             settings        {}\n  \
             cluster secret  {}\n  \
             admin token     {}\n  \
             data            {}\n\n\
             Keep a copy of the secret on another machine: backups need it.\n\n\
             {}\
             Start the hub. While it runs, invite each other machine:\n\n  \
             {start}\n  \
             {sudo}grapevine cluster invite --hub NAME\n  \
             {sudo}grapevine cluster invite --leaf NAME",
            config.name,
            setup.settings().display(),
            setup.cluster_secret().display(),
            token.display(),
            config.data.display(),
            remote_command(config),
        )
    }
}

/// Makes the help of a flag name the default that this command saves.
fn with_hub_default(arg: Arg) -> Arg {
    let key = arg.get_id().as_str();
    let setting = SETTINGS.iter().find(|setting| setting.key() == key);
    let Some((setting, default)) = setting.zip(SetupDir::hub_defaults().remove(key)) else {
        return arg;
    };
    setting.to_arg_with(Some(default.to_string().trim_matches('"')))
}

/// Returns the paragraph about clients on other machines, if they need the hub's own certificate.
fn remote_command(config: &NodeConfig) -> String {
    if !config.uses_own_certificate() || config.http.ip().is_loopback() {
        return String::new();
    }
    let advertised = advertised_addresses(config, iter::empty()).http;
    let address = match advertised.parse::<SocketAddr>() {
        Ok(address) if !address.ip().is_loopback() => advertised,
        _ => format!("{}:{}", config.name, config.http.port()),
    };
    format!(
        "A client on another machine needs a token, and a copy of {}:\n\n  \
         grapevine cluster status --node https://{address} --ca cert.pem --token-file admin.token\n\n",
        config.setup().certificate().display()
    )
}

fn check_is_new(config: &NodeConfig) -> anyhow::Result<()> {
    let reason = if let Some(path) = &config.cluster_secret_file {
        format!("already has the cluster secret {}", path.display())
    } else if !config.cluster_secrets.is_empty() {
        "already has a cluster secret in its environment".to_owned()
    } else if config.join.is_some() || config.join_file.is_some() {
        "has an invitation".to_owned()
    } else if config.is_leaf() {
        "is already a leaf".to_owned()
    } else {
        return Ok(());
    };
    anyhow::bail!("this node {reason}, so nothing was changed; start it with `grapevine serve`")
}

async fn check_data(config: &NodeConfig) -> anyhow::Result<()> {
    let has_cluster = match belongs_to_cluster_with_secret(config).await {
        // A package starts its node before `init`. That node would not run if it lacked its secret.
        Err(NodeError::DataInUse(_)) => false,
        result => result?,
    };
    anyhow::ensure!(
        !has_cluster,
        "{} belongs to a cluster that has a secret, so nothing was changed; copy that secret to \
         {}, or choose another --data for a new cluster",
        config.data.display(),
        config.setup().cluster_secret().display()
    );
    Ok(())
}

/// The secret is the last file, so that the command can be repeated after a crash.
fn save(config: &NodeConfig, mut settings: SettingValues, token: &str) -> io::Result<()> {
    let setup = config.setup();
    settings.insert("name", config.name.as_str().into());
    setup.save_hub_settings(settings)?;
    write_private(&setup.first_start(), b"")?;
    if config.first_token_file.is_none() {
        write_private(&setup.first_token(), format!("{token}\n").as_bytes())?;
    }
    write_private(
        &setup.cluster_secret(),
        config.cluster_secrets.reveal().as_bytes(),
    )
}
