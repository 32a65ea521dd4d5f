// The client is a link to its folder here, and must use our React. An installed package needs no
// such file.
const { join } = require("node:path");
const { getDefaultConfig } = require("expo/metro-config");

const config = getDefaultConfig(__dirname);
config.watchFolders = [join(__dirname, "../../clients/javascript")];
config.resolver.blockList = [/clients[\\/]javascript[\\/]node_modules/];
config.resolver.nodeModulesPaths = [join(__dirname, "node_modules")];
module.exports = config;
