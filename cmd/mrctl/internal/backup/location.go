package backup

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/internal/s3flags"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// locationUsagePlaceholder is the placeholder for the backup location in usage lines.
const locationUsagePlaceholder = "DIR|s3://BUCKET/PATH"

// s3Flags holds the flags for connecting to an object store.
type s3Flags struct{ s3flags.Flags }

func (f *s3Flags) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.Endpoint, "s3-endpoint", "",
		"`URL` of the object store, such as http://127.0.0.1:8333 (environment AWS_ENDPOINT_URL; default: Amazon S3)")
	flags.StringVar(&f.Region, "s3-region", "", "`region` of the bucket (environment AWS_REGION; default us-east-1)")
	flags.StringVar(&f.CredentialsFile, "s3-credentials", "",
		"AWS credentials `file`. By default, mrctl tries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
			"then the file named in AWS_SHARED_CREDENTIALS_FILE, then ~/.aws/credentials")
	flags.BoolVar(&f.UseRole, "s3-role", false, "use an IAM role instead of an access key: "+
		"a web identity (AWS_WEB_IDENTITY_TOKEN_FILE), the container's role, or the EC2 instance's role")
	flags.StringVar(&f.Addressing, "s3-addressing", "auto",
		"`style` of request URLs: path (HOST/BUCKET), virtual (BUCKET.HOST), or auto, which is virtual for Amazon S3 "+
			"and path for most other object stores")
	flags.StringVar(&f.CAFile, "s3-ca", "", "PEM `file` with the object store's private CA (environment AWS_CA_BUNDLE)")
	flags.StringVar(&f.Encryption, "s3-sse", "",
		"server-side encryption `mode` that uploads request: AES256 or aws:kms")
	flags.StringVar(&f.KMSKey, "s3-sse-kms-key", "", "ID or ARN of the KMS `key` for --s3-sse aws:kms")
	flags.StringVar(&f.StorageClass, "s3-storage-class", "",
		"storage `class` of uploads of 128 KiB or more, such as STANDARD_IA")

	flags.StringVar(&f.Azure.Endpoint, "azure-endpoint", "", "`URL` of the Blob service for a location "+
		"azure://ACCOUNT/CONTAINER/PATH (environment AZURE_STORAGE_SERVICE_ENDPOINT; default: Azure's public cloud)")
	flags.StringVar(&f.Azure.CredentialsFile, "azure-credentials", "", "`file` with an account key or a SAS token. "+
		"By default, mrctl uses AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN")
	flags.BoolVar(&f.Azure.UseWorkloadIdentity, "azure-workload-identity", false,
		"use the workload identity in AZURE_CLIENT_ID, AZURE_TENANT_ID and AZURE_FEDERATED_TOKEN_FILE")
	flags.StringVar(&f.Azure.AccessTier, "azure-access-tier", "",
		"access `tier` of uploads of 128 KiB or more: Hot, Cool or Cold")
}

// openLocation returns the backup location for a command-line argument, which is a directory or an
// s3:// or azure:// URL. Requests to an object store are repeated after temporary errors until timeout.
func (f *s3Flags) openLocation(location string, timeout time.Duration) (backup.Place, error) {
	// Such a URL can contain a SAS token, so it must become neither a directory's name nor a message.
	if lower := strings.ToLower(location); strings.HasPrefix(lower, "http://") || strings.HasPrefix(lower, "https://") {
		return nil, cli.UsageError(errors.New(
			"the location must be a directory, s3://BUCKET/PATH or azure://ACCOUNT/CONTAINER/PATH, not an HTTP URL"))
	}

	if !s3flags.IsURL(location) {
		if err := f.CheckDirectory(); err != nil {
			return nil, cli.UsageError(err)
		}

		dir, err := cliutil.ExpandHome(location)
		return backup.Folder(dir), cli.UsageError(err)
	}

	f.RetryTimeout = timeout
	store, err := f.Open(location)
	return store, cli.UsageError(err)
}
