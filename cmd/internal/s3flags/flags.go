package s3flags

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/internal/awscredentials"
	"github.com/multiraftd/multiraftd/internal/objstore/s3"
)

// Flags holds the flags for connecting to an object store. Unset flags fall back to the standard AWS
// environment variables.
type Flags struct {
	Endpoint, Region, CredentialsFile, Addressing string
	CAFile, Encryption, KMSKey, StorageClass      string
	UseRole                                       bool
	Azure                                         AzureFlags
	// RetryTimeout is how long a request is repeated after temporary errors. It is 0 for a caller with
	// its own retries.
	RetryTimeout time.Duration
}

// hasS3Flags reports whether any --s3-* flag differs from its default.
func (f *Flags) hasS3Flags() bool {
	addressing, err := parseAddressing(f.Addressing)
	return f.UseRole || err != nil || addressing != s3.AddressingAuto ||
		cmp.Or(f.Endpoint, f.Region, f.CredentialsFile, f.CAFile, f.Encryption, f.KMSKey, f.StorageClass) != ""
}

// CheckDirectory returns an error if a flag is set although the location is a directory. An ignored
// flag, such as --s3-sse, would give a false assurance.
func (f *Flags) CheckDirectory() error {
	switch {
	case f.hasS3Flags():
		return errors.New("the --s3-* flags do not apply to a directory; remove them, or write s3://BUCKET/PATH")
	case f.Azure != AzureFlags{}:
		return errors.New("the --azure-* flags do not apply to a directory; remove them, or write " +
			"azure://ACCOUNT/CONTAINER/PATH")
	}
	return nil
}

// Config builds the S3 configuration from the flags and the AWS environment variables. If a
// flag selects credentials, all credentials in the environment are ignored.
func (f *Flags) Config(location string) (c s3.Config, err error) {
	if f.Azure != (AzureFlags{}) {
		return c, errors.New("the --azure-* flags do not apply to an s3:// location; remove them")
	}

	c = s3.Config{
		URL:             location,
		UseRole:         f.UseRole,
		CredentialsFile: f.CredentialsFile,
		Endpoint:        cmp.Or(f.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")),
		Region:          cmp.Or(f.Region, awscredentials.RegionFromEnv()),
		Profile:         os.Getenv("AWS_PROFILE"),
		CAFile:          cmp.Or(f.CAFile, os.Getenv("AWS_CA_BUNDLE")),
		Encryption:      f.Encryption,
		KMSKey:          f.KMSKey,
		StorageClass:    f.StorageClass,
		RetryTimeout:    f.RetryTimeout,
	}
	if err := cliutil.ExpandHomeInPaths(&c.CAFile); err != nil {
		return c, err
	}

	c.Addressing, err = parseAddressing(f.Addressing)
	if err != nil || f.UseRole {
		return c, err
	}

	if f.CredentialsFile == "" {
		keys := awscredentials.KeysFromEnv()
		c.AccessKey, c.SecretKey, c.SessionToken = keys.AccessKeyID, keys.SecretKey, keys.SessionToken
		c.CredentialsFile = awscredentials.FileFromEnv()
	}

	err = cliutil.ExpandHomeInPaths(&c.CredentialsFile)
	return c, err
}

func parseAddressing(s string) (s3.Addressing, error) {
	switch strings.ToLower(strings.TrimSpace(s)) {
	case "auto", "":
		return s3.AddressingAuto, nil
	case "path":
		return s3.AddressingPath, nil
	case "virtual":
		return s3.AddressingVirtualHost, nil
	}
	return 0, fmt.Errorf("--s3-addressing must be auto, path or virtual, not %q", s)
}
