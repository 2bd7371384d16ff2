// Package hostcheck predicts whether this process could create a file or directory, and reports
// whether a file is locked. It creates, modifies and locks nothing. node.Config.CheckStart uses it
// to find the problems that would stop a node from starting.
//
// Permissions and locks are checked only on Linux.
package hostcheck
