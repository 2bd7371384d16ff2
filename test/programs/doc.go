// Package programs checks API compatibility by running programs as users would write them, in a
// module outside the project: the program in docs/go-client.md and the examples of commit 7d1c418.
// Nothing that they import may ever be renamed. testdata/api holds the exported API of the public
// packages in each release, which `make lint` compares with the current one.
package programs
