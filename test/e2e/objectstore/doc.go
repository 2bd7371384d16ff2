// Package objectstore tests backups and tiered storage of a real cluster under load against a real
// object store, SeaweedFS, while the store, the nodes and the backup process are killed. `make test-s3`
// downloads the store and runs the tests, which are otherwise skipped. It also tests both against
// Azurite, the emulator of Azure Blob Storage.
package objectstore
