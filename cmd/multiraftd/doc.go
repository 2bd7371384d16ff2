// Command multiraftd is the server. It builds a node.Config from flags, environment variables and a
// configuration file, and runs the node until it receives a signal or the node fails.
//
// The command contains no server logic. It handles only what concerns the process: exit codes,
// signals and log output.
package main
