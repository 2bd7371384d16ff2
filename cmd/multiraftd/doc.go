// Command multiraftd is the server. It builds a node.Config from flags, environment variables and a
// configuration file, and runs the node until it receives SIGTERM or SIGINT, or the node fails.
// SIGHUP reloads the configuration.
//
// The command contains no server logic. It handles only what concerns the process: exit codes,
// signals and log output.
package main
