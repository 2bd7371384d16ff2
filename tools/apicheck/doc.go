// Command apicheck fails if a Go program written against an earlier release would no longer compile.
// Run it in the root of the repository, as `make lint-api` does.
//
// Each release has a directory in test/compat/programs/testdata/api, with the export data of its
// public packages. apidiff compares the declarations of those packages. This command also follows
// their aliases, fields, parameters and results into the other packages of the module, and compares
// every member that a program can reach that way.
//
// A member that no release has must be listed in the file additions, so that the API grows only on
// purpose. The flag -accept rewrites that file.
//
// To record a release, run this in a checkout of that release, and copy proto/image.binpb to DIR:
//
//	apicheck -record DIR
package main
