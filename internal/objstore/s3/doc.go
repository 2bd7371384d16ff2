// Package s3 stores backups in S3-compatible object stores, such as Amazon S3, Ceph, Garage,
// MinIO and SeaweedFS.
//
// A [Bucket] is a backup.Place that consists of a whole S3 bucket or of the objects under a key
// prefix. The S3 bucket must already exist. The methods use these S3 requests:
//
//	Put     PutObject, or a multipart upload for 8 MiB or more
//	Get     GetObject, resumed with a range request if the download is interrupted
//	Remove  DeleteObject
//	List    ListObjectsV2
//
// AbortUploads uses ListMultipartUploads and AbortMultipartUpload.
//
// A Bucket is also an objstore.Store, for tiered storage.
//
// Uploads have a Content-MD5 header, so that the object store rejects corrupt data.
//
// By default, credentials come only from [Config] or from the credentials file that it names. Unlike
// other S3 clients, this package contacts an instance metadata service, a container credentials
// endpoint or STS only if Config.UseRole is set.
package s3
