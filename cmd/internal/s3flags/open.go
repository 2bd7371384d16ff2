package s3flags

import (
	"context"
	"fmt"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/client/backup/azure"
	"github.com/multiraftd/multiraftd/client/backup/bucket"
)

// Store is a location in an object store. It is a backup location, and a node.RemoteStore.
type Store interface {
	backup.Place
	backup.Swapper
	PutObject(ctx context.Context, name string, data []byte) error
	ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error)
	ListPrefix(ctx context.Context, prefix string, each func(name string) error) error
}

// IsURL reports whether location is in an object store, and not a directory.
func IsURL(location string) bool { return bucket.IsURL(location) || azure.IsURL(location) }

// Open loads the credentials for a URL, and returns its store. It sends no request.
func (f *Flags) Open(location string) (Store, error) {
	if azure.IsURL(location) {
		return f.openAzure(location, true)
	}

	c, err := f.Config(location)
	if err != nil {
		return nil, err
	}
	return asStore(bucket.Open(c))
}

// Normalize checks the syntax of a URL and of the flags, and returns the String of the URL's store. It
// needs no credentials and reads no file.
func (f *Flags) Normalize(location string) (string, error) {
	if azure.IsURL(location) {
		return nameOf(f.openAzure(location, false))
	}

	c, err := f.Config(location)
	if err != nil {
		return "", err
	}

	c.AccessKey, c.SecretKey, c.CredentialsFile, c.UseRole, c.CAFile = "-", "-", "", false, ""
	return nameOf(bucket.Open(c))
}

// CheckFiles returns an error if a credentials file or CA file for a URL is unusable.
func (f *Flags) CheckFiles(location string) error {
	if azure.IsURL(location) {
		_, err := f.openAzure(location, f.Azure.CredentialsFile != "")
		return err
	}

	c, err := f.Config(location)
	if err != nil {
		return err
	}

	if c.CredentialsFile != "" {
		withoutCA := c
		withoutCA.CAFile = ""
		if _, err := bucket.Open(withoutCA); err != nil {
			return fmt.Errorf("--s3-credentials: %w", err)
		}
	}

	c.AccessKey, c.SecretKey, c.CredentialsFile, c.UseRole = "-", "-", "", false
	_, err = bucket.Open(c)
	return err
}

// asStore keeps a nil pointer from becoming a non-nil Store.
func asStore(s Store, err error) (Store, error) {
	if err != nil {
		return nil, err
	}
	return s, nil
}

func nameOf(s Store, err error) (string, error) {
	if err != nil {
		return "", err
	}
	return s.String(), nil
}
