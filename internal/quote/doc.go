// Package quote makes names, paths and addresses safe to print. Clients choose many of these
// strings, such as consumer group IDs, and operators paste suggested commands into a shell.
//
// Use [Command] or [Word] for a command, and [Printable] for a name in a sentence or a table. The
// quoting is for POSIX shells, not for PowerShell or cmd.exe.
package quote
