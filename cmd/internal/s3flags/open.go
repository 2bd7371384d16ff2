package s3flags

import (
	"fmt"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/internal/objstore"
	"github.com/multiraftd/multiraftd/internal/objstore/azure"
	"github.com/multiraftd/multiraftd/internal/objstore/s3"
)

// Store is a location in an object store. It is a backup location, and can hold tiered storage.
type Store interface {
	backup.Place
	backup.Swapper
	objstore.Store
}

// IsURL reports whether location is in an object store, and not a directory.
func IsURL(location string) bool { return s3.IsURL(location) || azure.IsURL(location) }

// Open loads the credentials for a URL, and returns its store. It sends no request.
func (f *Flags) Open(location string) (Store, error) {
	if azure.IsURL(location) {
		return f.openAzure(location, true)
	}

	c, err := f.Config(location)
	if err != nil {
		return nil, err
	}
	return asStore(s3.Open(c))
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
	return nameOf(s3.Open(c))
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
		if _, err := s3.Open(withoutCA); err != nil {
			return fmt.Errorf("--s3-credentials: %w", err)
		}
	}

	c.AccessKey, c.SecretKey, c.CredentialsFile, c.UseRole = "-", "-", "", false
	_, err = s3.Open(c)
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
