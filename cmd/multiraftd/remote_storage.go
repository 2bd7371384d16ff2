package main

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/internal/s3flags"
	"github.com/multiraftd/multiraftd/node"
)

// remoteStorageSettings are the settings of tiered storage.
var remoteStorageSettings = []settingDefinition{
	{name: "remote-storage",
		flagUsage: "location for the old records of tiered topics: s3://BUCKET/PATH, " +
			"azure://ACCOUNT/CONTAINER/PATH or a directory that all nodes share",
		docsDescription: "Use the same value on all nodes. The bucket or directory must exist. " +
			"See [Tiered storage](tiered-storage.md)."},
	{name: "remote-verify-after", defaultValue: "10m0s",
		flagUsage: "how long after an upload the object is read back, before its local records are deleted",
		docsDescription: "Tiered storage uploads a partition's old records as objects, and some object stores " +
			"acknowledge an upload before it is durable. The node therefore waits for this time after each upload, " +
			"and then reads the object back to verify it. The local copies of the records are kept until the object " +
			"is verified. The maximum is 6 hours."},
	{name: "s3-endpoint",
		flagUsage: "`URL` of the object store, such as http://127.0.0.1:8333",
		docsDescription: "The default is the value of the environment variable `AWS_ENDPOINT_URL_S3`, or else of " +
			"`AWS_ENDPOINT_URL`. If no endpoint is set, the node uses Amazon S3."},
	{name: "s3-region",
		flagUsage: "`region` of the bucket",
		docsDescription: "The default is the value of the environment variable `AWS_REGION` or " +
			"`AWS_DEFAULT_REGION`, or else `us-east-1`. If " +
			"`s3-endpoint` is an Amazon host name that contains a region, that region overrides both " +
			"`s3-region` and the variables."},
	{name: "s3-credentials", isPath: true,
		flagUsage: "AWS credentials `file` for the bucket",
		docsDescription: "The node reads the file again for every request, so you can renew the credentials without " +
			"a restart. If `s3-credentials` is empty, the node tries the environment variables " +
			"`AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, then the file named in " +
			"`AWS_SHARED_CREDENTIALS_FILE`, then `~/.aws/credentials`."},
	{name: "s3-role", defaultValue: "false", isBool: true,
		flagUsage: "use an IAM role for the bucket instead of an access key",
		docsDescription: "The node uses the IAM role of a web identity (`AWS_WEB_IDENTITY_TOKEN_FILE`), of its " +
			"container, or of its EC2 instance. See [IAM roles](tiered-storage.md#object-stores)."},
	{name: "s3-addressing", defaultValue: "auto",
		flagUsage:       "`style` of request URLs: path (HOST/BUCKET), virtual (BUCKET.HOST) or auto",
		docsDescription: "`auto` selects `virtual` for Amazon S3, and `path` for most other object stores."},
	{name: "s3-ca", isPath: true,
		flagUsage: "PEM `file` with the object store's private CA",
		docsDescription: "The default is the file that the environment variable `AWS_CA_BUNDLE` names. The node " +
			"reads the file only once. It trusts the CA in the file in addition to the system's CAs."},
	{name: "s3-sse",
		flagUsage:       "server-side encryption `mode` that uploads request: AES256 or aws:kms",
		docsDescription: "By default, uploads have no encryption header, and the bucket's default encryption applies."},
	{name: "s3-sse-kms-key",
		flagUsage:       "ID or ARN of the KMS `key` for --s3-sse aws:kms",
		docsDescription: "By default, the object store chooses the key."},
	{name: "s3-storage-class",
		flagUsage:       "storage `class` of objects of 128 KiB or more, such as STANDARD_IA",
		docsDescription: "You cannot use the archive classes `GLACIER` and `DEEP_ARCHIVE`."},
	{name: "azure-endpoint",
		flagUsage: "`URL` of the storage account's Blob service",
		docsDescription: "The default is the value of the environment variable `AZURE_STORAGE_SERVICE_ENDPOINT`, or " +
			"else `https://ACCOUNT.blob.core.windows.net`."},
	{name: "azure-credentials", isPath: true,
		flagUsage: "`file` with an Azure account key or SAS token",
		docsDescription: "The node reads the file again for every request. If `azure-credentials` is empty, the node " +
			"uses the environment variable `AZURE_STORAGE_KEY` or `AZURE_STORAGE_SAS_TOKEN`."},
	{name: "azure-workload-identity", defaultValue: "false", isBool: true,
		flagUsage:       "use a Microsoft Entra workload identity instead of a key or SAS token",
		docsDescription: "See [Azure Blob Storage](tiered-storage.md#object-stores)."},
	{name: "azure-access-tier",
		flagUsage:       "access `tier` of blobs of 128 KiB or more: Hot, Cool or Cold",
		docsDescription: "The default is the storage account's tier."},
}

// applyRemoteStorageSettings sends no request. A node with an unreachable bucket still serves clients.
func (e mergedSettings) applyRemoteStorageSettings(cfg *node.Config, bad func(string, ...any)) {
	var err error
	wait := e.Text("remote-verify-after")
	cfg.RemoteVerifyAfter, err = cliutil.ParseDuration(wait)
	if err != nil || cfg.RemoteVerifyAfter < 0 {
		bad("%s %q: want a duration such as 10m", e.flagNameWithSource("remote-verify-after"), wait)
	} else if cfg.RemoteVerifyAfter == 0 {
		cfg.RemoteVerifyAfter = -1
	}

	flags := s3flags.Flags{
		Endpoint: e.Text("s3-endpoint"), Region: e.Text("s3-region"),
		CredentialsFile: e.Text("s3-credentials"), Addressing: e.Text("s3-addressing"),
		CAFile: e.Text("s3-ca"), StorageClass: e.Text("s3-storage-class"),
		Encryption: e.Text("s3-sse"), KMSKey: e.Text("s3-sse-kms-key"),
		Azure: s3flags.AzureFlags{
			Endpoint: e.Text("azure-endpoint"), CredentialsFile: e.Text("azure-credentials"),
			AccessTier: e.Text("azure-access-tier"),
		},
	}
	parseBool := func(name string) bool {
		value, err := strconv.ParseBool(e.Text(name))
		if err != nil {
			bad("%s %q: want true or false", e.flagNameWithSource(name), e.Text(name))
		}
		return value
	}
	flags.UseRole, flags.Azure.UseWorkloadIdentity = parseBool("s3-role"), parseBool("azure-workload-identity")

	if location := strings.TrimSpace(e.Text("remote-storage")); location != "" {
		if cfg.RemoteStorage, err = openRemoteStore(location, &flags); err != nil {
			bad("%s: %v", e.flagNameWithSource("remote-storage"), err)
		}
	}
}

func openRemoteStore(location string, flags *s3flags.Flags) (node.RemoteStore, error) {
	if !s3flags.IsURL(location) {
		if strings.Contains(location, "://") {
			return nil, errors.New("want s3://BUCKET/PATH or a directory. For another provider than Amazon S3, " +
				"such as Google Cloud Storage, also set --s3-endpoint. For Azure, use azure://ACCOUNT/CONTAINER/PATH")
		}

		if err := flags.CheckDirectory(); err != nil {
			return nil, err
		}

		dir, err := cliutil.ExpandHome(location)
		if err != nil {
			return nil, err
		}
		return node.RemoteDirectory(dir)
	}

	// Only the syntax can keep the node from starting.
	location, err := flags.Normalize(location)
	if err != nil {
		return nil, err
	}
	return &lazyBucket{flags: flags, location: location}, nil
}

// checkCredentialsFile checks that the bucket's credentials file and CA file, if any, are usable. It
// sends no request.
func checkCredentialsFile(store node.RemoteStore) error {
	if l, ok := store.(*lazyBucket); ok {
		if err := l.flags.CheckFiles(l.location); err != nil {
			return usageErrorf("%v", err)
		}
	}
	return nil
}

// lazyBucket loads its credentials at the first request. While they are missing, each request fails
// and tries again.
type lazyBucket struct {
	flags    *s3flags.Flags
	location string

	mu     sync.Mutex
	opened s3flags.Store
}

func (l *lazyBucket) String() string { return l.location }

func (l *lazyBucket) withBucket(request func(s3flags.Store) error) (err error) {
	l.mu.Lock()
	if l.opened == nil {
		l.opened, err = l.flags.Open(l.location)
	}
	b := l.opened
	l.mu.Unlock()

	if err != nil {
		return errors.New(err.Error()) // a missing credentials file must not look like a missing object
	}
	return request(b)
}

func (l *lazyBucket) PutObject(ctx context.Context, name string, data []byte) error {
	return l.withBucket(func(b s3flags.Store) error { return b.PutObject(ctx, name, data) })
}

func (l *lazyBucket) ReadRange(ctx context.Context, name string, offset, length int64) (data []byte, err error) {
	err = l.withBucket(func(b s3flags.Store) (err error) {
		data, err = b.ReadRange(ctx, name, offset, length)
		return err
	})
	return data, err
}

func (l *lazyBucket) Get(ctx context.Context, name string) (content io.ReadCloser, size int64, err error) {
	err = l.withBucket(func(b s3flags.Store) (err error) {
		content, size, err = b.Get(ctx, name)
		return err
	})
	return content, size, err
}

func (l *lazyBucket) ListPrefix(ctx context.Context, prefix string, each func(name string) error) error {
	return l.withBucket(func(b s3flags.Store) error { return b.ListPrefix(ctx, prefix, each) })
}

func (l *lazyBucket) Remove(ctx context.Context, name string) error {
	return l.withBucket(func(b s3flags.Store) error { return b.Remove(ctx, name) })
}
