package s3flags

import (
	"cmp"
	"errors"
	"os"
	"strings"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/internal/objstore/azure"
)

// AzureFlags holds the flags for a location in Azure Blob Storage.
type AzureFlags struct {
	Endpoint, CredentialsFile, AccessTier string
	UseWorkloadIdentity                   bool
}

// azureConfig ignores the key and the SAS token in the environment if a flag selects credentials.
func (f *Flags) azureConfig(location string) (azure.Config, error) {
	if f.hasS3Flags() {
		return azure.Config{}, errors.New("the --s3-* flags do not apply to an azure:// location; remove them")
	}

	c := azure.Config{
		URL:             location,
		Endpoint:        cmp.Or(f.Azure.Endpoint, os.Getenv("AZURE_STORAGE_SERVICE_ENDPOINT")),
		AccessTier:      f.Azure.AccessTier,
		CredentialsFile: f.Azure.CredentialsFile,
		RetryTimeout:    f.RetryTimeout,
	}
	if f.Azure.UseWorkloadIdentity {
		c.WorkloadIdentity = &azure.WorkloadIdentity{
			TenantID:      os.Getenv("AZURE_TENANT_ID"),
			ClientID:      os.Getenv("AZURE_CLIENT_ID"),
			TokenFile:     os.Getenv("AZURE_FEDERATED_TOKEN_FILE"),
			AuthorityHost: os.Getenv("AZURE_AUTHORITY_HOST"),
		}
	} else if c.CredentialsFile == "" {
		c.AccountKey = strings.TrimSpace(os.Getenv("AZURE_STORAGE_KEY"))
		c.SASToken = strings.TrimSpace(os.Getenv("AZURE_STORAGE_SAS_TOKEN"))
	}

	err := cliutil.ExpandHomeInPaths(&c.CredentialsFile)
	return c, err
}

// openAzure opens an azure:// location. Without needsCredentials, the store is good only for its name.
func (f *Flags) openAzure(location string, needsCredentials bool) (Store, error) {
	c, err := f.azureConfig(location)
	if err != nil {
		return nil, err
	}

	if !needsCredentials {
		c = azure.Config{URL: c.URL, Endpoint: c.Endpoint, AccessTier: c.AccessTier, AccountKey: "none"}
	}
	return asStore(azure.Open(c))
}
