// Package s3flags opens a location in an object store, according to the --s3-* and --azure-* flags of
// mrctl and multiraftd and the providers' standard environment variables.
package s3flags
