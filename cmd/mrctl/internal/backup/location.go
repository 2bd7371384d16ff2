package backup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/client/backup/bucket"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// locationUsagePlaceholder is the placeholder for the backup location in usage lines.
const locationUsagePlaceholder = "DIR|s3://BUCKET/PATH"

// s3Flags holds the flags for connecting to an object store. Unset flags fall back to the standard
// AWS environment variables.
type s3Flags struct {
	endpoint, region, credentialsFile, addressing string
	useRole                                       bool
}

func (f *s3Flags) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.endpoint, "s3-endpoint", "",
		"`URL` of the object store, such as http://127.0.0.1:8333 (environment AWS_ENDPOINT_URL; default: Amazon S3)")
	flags.StringVar(&f.region, "s3-region", "", "`region` of the bucket (environment AWS_REGION; default us-east-1)")
	flags.StringVar(&f.credentialsFile, "s3-credentials", "",
		"AWS credentials `file`. By default, mrctl tries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
			"then the file named in AWS_SHARED_CREDENTIALS_FILE, then ~/.aws/credentials")
	flags.BoolVar(&f.useRole, "s3-role", false, "use an IAM role instead of an access key: "+
		"a web identity (AWS_WEB_IDENTITY_TOKEN_FILE), the container's role, or the EC2 instance's role")
	flags.StringVar(&f.addressing, "s3-addressing", "auto",
		"`style` of request URLs: path (HOST/BUCKET), virtual (BUCKET.HOST), or auto, which is virtual for Amazon S3 "+
			"and path for most other object stores")
}

// openLocation returns the backup location for a command-line argument, which is a directory or an
// s3:// URL.
func (f *s3Flags) openLocation(location string) (backup.Place, error) {
	if !bucket.IsURL(location) {
		dir, err := cliutil.ExpandHome(location)
		return backup.Folder(dir), cli.UsageError(err)
	}

	c, err := f.bucketConfig(location)
	if err != nil {
		return nil, cli.UsageError(err)
	}

	b, err := bucket.Open(c)
	return b, cli.UsageError(err)
}

// bucketConfig builds the S3 configuration from the flags and the AWS environment variables. If a
// flag selects credentials, all credentials in the environment are ignored.
func (f *s3Flags) bucketConfig(location string) (c bucket.Config, err error) {
	c = bucket.Config{
		URL:             location,
		UseRole:         f.useRole,
		CredentialsFile: f.credentialsFile,
		Endpoint:        cmp.Or(f.endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")),
		Region:          cmp.Or(f.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		Profile:         os.Getenv("AWS_PROFILE"),
	}

	c.Addressing, err = parseAddressing(f.addressing)
	if err != nil || f.useRole {
		return c, err
	}

	if f.credentialsFile == "" {
		c.CredentialsFile = os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
		c.AccessKey = os.Getenv("AWS_ACCESS_KEY_ID")
		c.SecretKey = os.Getenv("AWS_SECRET_ACCESS_KEY")
		c.SessionToken = os.Getenv("AWS_SESSION_TOKEN")
	}

	if err := cliutil.ExpandHomeInPaths(&c.CredentialsFile); err != nil {
		return c, err
	}

	if home, err := os.UserHomeDir(); err == nil && c.CredentialsFile == "" {
		if usual := filepath.Join(home, ".aws", "credentials"); pathExists(usual) {
			c.CredentialsFile = usual
		}
	}
	return c, nil
}

func parseAddressing(s string) (bucket.Addressing, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "auto", "":
		return bucket.AddressingAuto, nil
	case "path":
		return bucket.AddressingPath, nil
	case "virtual":
		return bucket.AddressingVirtualHost, nil
	}
	return 0, fmt.Errorf("--s3-addressing must be auto, path or virtual, not %q", s)
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
