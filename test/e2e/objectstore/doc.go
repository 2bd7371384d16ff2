// Package objectstore tests backups and tiered storage of a real cluster under load against a real
// object store, SeaweedFS, while the store, the nodes and the backup process are killed. `make test-s3`
// downloads the store and runs the tests, which are otherwise skipped. It also tests both against
// Azurite, the emulator of Azure Blob Storage.
//
// The tests named TestStore stop backups at random moments, behind a proxy that loses responses, delays
// writes and throttles. They run on a store in the test process, and with `make test-stores` on Ceph RGW
// and MinIO.
package objectstore
