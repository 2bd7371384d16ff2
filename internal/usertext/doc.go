// Package usertext handles the text that people type, save and paste.
//
// Clients choose many of the names that are printed, such as consumer group IDs, and operators paste
// suggested commands into a shell. Use [Command] or [Word] for a command, and [Printable] for a name in
// a sentence or a table. The quoting is for POSIX shells, not for PowerShell or cmd.exe.
//
// [NameMistake] finds the characters that get into a name by accident: through a Windows line ending,
// copy and paste from a document, or a variable that was not expanded. The caller decides whether to
// warn or to reject.
//
// [Decode] and [NewReader] decode text files as editors and Windows tools save them.
package usertext
