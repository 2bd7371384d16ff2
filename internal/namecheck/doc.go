// Package namecheck finds the characters that get into a name by accident: through a Windows line
// ending, copy and paste from a document, or a variable that was not expanded. Such a name looks
// right, but differs from the name that was meant. The caller decides whether to warn or to reject.
package namecheck
