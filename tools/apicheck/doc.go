// Command apicheck fails if a Go program written against an earlier release would no longer compile.
// Run it in the root of the repository, as `make lint-api` does.
//
// The stable API has two parts:
//
//   - Everything that the public packages declare.
//   - The fields and methods that a program could reach in a release up to 0.5.0, although their type
//     is declared in another package. A program reaches them through an alias, field, parameter or
//     result. Members that are added to such a type later are not part of the API.
//
// A later addition must still not break a program of those releases. An interface that programs can
// implement gets no new method, and a comparable struct stays comparable.
//
// Each release has a directory in test/compat/programs/testdata/api, with the export data of its
// public packages. An addition to the API that no release has must be listed in the file additions,
// so that the API grows only on purpose. The flag -accept rewrites that file.
//
// To record a release, run this in a checkout of that release, and copy proto/image.binpb to DIR:
//
//	apicheck -record DIR
package main
