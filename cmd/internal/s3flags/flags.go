package s3flags

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/multiraftd/multiraftd/client/backup/bucket"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// Flags holds the flags for connecting to an object store. Unset flags fall back to the standard AWS
// environment variables.
type Flags struct {
	Endpoint, Region, CredentialsFile, Addressing string
	CAFile, Encryption, KMSKey, StorageClass      string
	UseRole                                       bool
	Azure                                         AzureFlags
}

// Config builds the S3 configuration from the flags and the AWS environment variables. If a
// flag selects credentials, all credentials in the environment are ignored.
func (f *Flags) Config(location string) (c bucket.Config, err error) {
	if f.Azure != (AzureFlags{}) {
		return c, errors.New("the --azure-* flags do not apply to an s3:// location; remove them")
	}

	c = bucket.Config{
		URL:             location,
		UseRole:         f.UseRole,
		CredentialsFile: f.CredentialsFile,
		Endpoint:        cmp.Or(f.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")),
		Region:          cmp.Or(f.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		Profile:         os.Getenv("AWS_PROFILE"),
		CAFile:          cmp.Or(f.CAFile, os.Getenv("AWS_CA_BUNDLE")),
		Encryption:      f.Encryption,
		KMSKey:          f.KMSKey,
		StorageClass:    f.StorageClass,
	}
	if err := cliutil.ExpandHomeInPaths(&c.CAFile); err != nil {
		return c, err
	}

	c.Addressing, err = parseAddressing(f.Addressing)
	if err != nil || f.UseRole {
		return c, err
	}

	if f.CredentialsFile == "" {
		c.CredentialsFile = os.Getenv("AWS_SHARED_CREDENTIALS_FILE")
		c.AccessKey = strings.TrimSpace(os.Getenv("AWS_ACCESS_KEY_ID"))
		c.SecretKey = strings.TrimSpace(os.Getenv("AWS_SECRET_ACCESS_KEY"))
		c.SessionToken = strings.TrimSpace(os.Getenv("AWS_SESSION_TOKEN"))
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
