// Package objectstore tests backups of a real cluster under load to a real object store, SeaweedFS,
// while the store and the backup process are killed. It uses only the binaries and their command
// lines. `make test-s3` downloads the store and runs the tests, which are otherwise skipped.
package objectstore
