// Package azure stores backups and tiered records in Azure Blob Storage.
//
// A [Container] is a backup.Place and an objstore.Store that consists of the block blobs under a path
// in an existing container. Each upload has an MD5 checksum, so that the service rejects corrupt data.
//
// Credentials come only from [Config]. The package uses no credential chain, and contacts Microsoft
// Entra ID only if Config.WorkloadIdentity is set. Its errors contain no key and no token.
package azure
