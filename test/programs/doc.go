// Package programs runs programs as others have written them, in a module outside the project: the one of docs/go-client.md, and
// the examples of commit 7d1c418. All that they import keeps its name for good. testdata/api has what the public packages
// exported in each release, and make lint compares.
package programs
