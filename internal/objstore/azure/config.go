package azure

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
)

const scheme = "azure://"

// Config holds a location in Azure Blob Storage, and exactly one kind of credentials.
type Config struct {
	// URL is azure://ACCOUNT/CONTAINER or azure://ACCOUNT/CONTAINER/PATH.
	URL string
	// Endpoint is the URL of the account's Blob service. The default is
	// https://ACCOUNT.blob.core.windows.net.
	Endpoint string
	// AccessTier is Hot, Cool or Cold, for blobs of 128 KiB or more. Smaller blobs and those written by
	// Swap get the account's default.
	AccessTier string
	// RetryTimeout is how long a request is repeated after temporary errors. With 0, it is repeated for
	// a few seconds.
	RetryTimeout time.Duration

	// AccountKey is one of the storage account's access keys.
	AccountKey string
	// SASToken is a shared access signature with the permissions to read, write, delete and list.
	SASToken string
	// CredentialsFile holds an account key or a SAS token. It is read again for every request, so that
	// renewed credentials take effect.
	CredentialsFile string
	// WorkloadIdentity exchanges a federated token for access tokens, and renews them.
	WorkloadIdentity *WorkloadIdentity
}

// WorkloadIdentity holds the values that Kubernetes gives a pod for Microsoft Entra Workload ID.
type WorkloadIdentity struct {
	TenantID, ClientID string
	// TokenFile holds the federated token, such as that of a Kubernetes service account.
	TokenFile string
	// AuthorityHost is the URL of Microsoft Entra ID. The default is that of Azure's public cloud.
	AuthorityHost string
}

// IsURL reports whether s starts with "azure:", ignoring case.
func IsURL(s string) bool { return strings.HasPrefix(strings.ToLower(s), "azure:") }

var (
	accountPattern   = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	containerPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$`)
)

// location is a parsed Config.URL.
type location struct {
	account, container string
	prefix             string // empty or ending in a slash
}

// parseURL never repeats s, which may contain a secret.
func parseURL(s string) (location, error) {
	if strings.ContainsAny(s, "?&;") {
		return location{}, errors.New("an Azure location cannot contain credentials; use " +
			"azure://ACCOUNT/CONTAINER/PATH, and set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN")
	}

	var parts []string
	if len(s) > len(scheme) && strings.EqualFold(s[:len(scheme)], scheme) {
		parts = strings.FieldsFunc(s[len(scheme):], func(r rune) bool { return r == '/' })
	}
	if len(parts) < 2 || !accountPattern.MatchString(parts[0]) || !containerPattern.MatchString(parts[1]) {
		return location{}, errors.New("an Azure location must be azure://ACCOUNT/CONTAINER/PATH, " +
			"with the lowercase names of a storage account and a container")
	}
	if slices.Contains(parts, ".") || slices.Contains(parts, "..") || strings.Contains(s, `\`) {
		return location{}, errors.New(`the path of an Azure location must not contain ".", ".." or a backslash`)
	}

	l := location{account: parts[0], container: parts[1]}
	if len(parts) > 2 {
		l.prefix = strings.Join(parts[2:], "/") + "/"
	}
	return l, nil
}

// serviceURL returns the endpoint without a final slash. An emulator has the account in its path.
func (c *Config) serviceURL(account string) (string, error) {
	endpoint := cmp.Or(c.Endpoint, "https://"+account+".blob.core.windows.net")
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" ||
		strings.ContainsAny(endpoint, "?#@&;") {
		return "", errors.New("--azure-endpoint must be a URL without credentials, such as " +
			"https://ACCOUNT.blob.core.windows.net")
	}
	if c.WorkloadIdentity != nil && u.Scheme != "https" {
		return "", errors.New("--azure-workload-identity requires an --azure-endpoint with https")
	}
	return strings.TrimRight(endpoint, "/"), nil
}

// parseAccessTier returns nil for the account's default.
func parseAccessTier(name string) (*blob.AccessTier, error) {
	if name == "" {
		return nil, nil
	}

	for _, tier := range []blob.AccessTier{blob.AccessTierHot, blob.AccessTierCool, blob.AccessTierCold} {
		if strings.EqualFold(name, string(tier)) {
			return &tier, nil
		}
	}
	return nil, fmt.Errorf("--azure-access-tier must be Hot, Cool or Cold, whose blobs can be read immediately, "+
		"not %.40q", name)
}
