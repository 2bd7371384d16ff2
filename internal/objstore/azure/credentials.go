package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/cloud"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

const (
	requestRetriesMax = 5
	retryDelay        = 100 * time.Millisecond
	retryDelayMax     = 2 * time.Second
)

// clientSource returns an SDK client with the current credentials.
type clientSource struct {
	account, containerURL string
	transport             http.RoundTripper
	renewableFile         string // empty if the credentials never change

	mu         sync.Mutex
	secret     string // the key or SAS token of client
	client     *container.Client
	renewalErr error // from the last read of renewableFile
}

func newClientSource(c *Config, account, containerURL string, transport http.RoundTripper) (*clientSource, error) {
	kinds := 0
	for _, isSet := range []bool{
		c.AccountKey != "", c.SASToken != "", c.CredentialsFile != "", c.WorkloadIdentity != nil,
	} {
		if isSet {
			kinds++
		}
	}
	if kinds != 1 {
		return nil, fmt.Errorf("access to Azure needs one kind of credentials, but %d are set; use one of "+
			"AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN, --azure-credentials and --azure-workload-identity", kinds)
	}

	s := &clientSource{account: account, containerURL: containerURL, transport: transport}
	switch {
	case c.WorkloadIdentity != nil:
		return s, s.useWorkloadIdentity(c.WorkloadIdentity)
	case c.AccountKey != "":
		return s, s.useKey(c.AccountKey)
	case c.SASToken != "":
		return s, s.useSAS(c.SASToken)
	}

	// A pipe, such as /dev/stdin, can be read only once.
	if info, err := os.Stat(c.CredentialsFile); err == nil && info.Mode().IsRegular() {
		s.renewableFile = c.CredentialsFile
	}
	if err := s.useFile(c.CredentialsFile); err != nil {
		return nil, fmt.Errorf("--azure-credentials: %w", err)
	}
	return s, nil
}

func (s *clientSource) current() *container.Client {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.renewableFile != "" {
		// After an error, the previous credentials apply, because another program may be rewriting
		// the file.
		s.renewalErr = s.useFile(s.renewableFile)
	}
	return s.client
}

// renewalError returns the reason why the previous credentials are still in use, or nil.
func (s *clientSource) renewalError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.renewalErr
}

func (s *clientSource) useFile(path string) error {
	content, err := usertext.ReadFile(path)
	if err != nil {
		return err
	}

	switch secret := usertext.TrimToken(string(content)); {
	case secret == "":
		return fmt.Errorf("%s is empty, but must hold an account key or a SAS token", path)
	case secret == s.secret:
		return nil
	case strings.Contains(secret, "&"): // a key is base64
		return s.useSAS(secret)
	default:
		return s.useKey(secret)
	}
}

func (s *clientSource) useKey(key string) error {
	credential, err := container.NewSharedKeyCredential(s.account, key)
	if err != nil {
		return errors.New("the Azure account key is not base64; use only the key, not a connection string")
	}

	client, err := container.NewClientWithSharedKeyCredential(s.containerURL, credential, clientOptions(s.transport))
	if err == nil {
		s.secret, s.client = key, client
	}
	return err
}

func (s *clientSource) useSAS(token string) error {
	query, err := url.ParseQuery(strings.TrimPrefix(token, "?"))
	if err != nil || query.Get("sig") == "" || query.Get("sv") == "" || strings.Contains(token, "://") {
		return errors.New("the Azure SAS token must be a query string with sv and sig, without the URL before it")
	}

	// The service does not read a plus sign as a space.
	signed := sasTransport{s.transport, strings.ReplaceAll(query.Encode(), "+", "%20")}
	client, err := container.NewClientWithNoCredential(s.containerURL, clientOptions(signed))
	if err == nil {
		s.secret, s.client = token, client
	}
	return err
}

func (s *clientSource) useWorkloadIdentity(w *WorkloadIdentity) error {
	if w.TenantID == "" || w.ClientID == "" || w.TokenFile == "" {
		return errors.New("--azure-workload-identity requires AZURE_TENANT_ID, AZURE_CLIENT_ID and " +
			"AZURE_FEDERATED_TOKEN_FILE; in Kubernetes, label the pod with azure.workload.identity/use=true")
	}

	options := clientOptions(s.transport).ClientOptions
	options.Cloud.ActiveDirectoryAuthorityHost = cmp.Or(w.AuthorityHost, cloud.AzurePublic.ActiveDirectoryAuthorityHost)
	credential, err := azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{
		ClientOptions: options, TenantID: w.TenantID, ClientID: w.ClientID, TokenFilePath: w.TokenFile,
		// Discovery would contact the public cloud, which a private network may not reach.
		DisableInstanceDiscovery: true,
	})
	if err != nil {
		return fmt.Errorf("--azure-workload-identity: %w", err)
	}

	s.client, err = container.NewClient(s.containerURL, explainedCredential{credential}, clientOptions(s.transport))
	return err
}

func clientOptions(transport http.RoundTripper) *container.ClientOptions {
	return &container.ClientOptions{ClientOptions: azcore.ClientOptions{
		// A redirect would send the credentials to another address.
		Transport: &http.Client{
			Transport:     transport,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
		Retry: policy.RetryOptions{MaxRetries: requestRetriesMax, RetryDelay: retryDelay, MaxRetryDelay: retryDelayMax},

		PerRetryPolicies: []policy.Policy{bodyPerAttempt{}},
	}}
}

// sasTransport adds a SAS token below the HTTP client, so that no URL in an error or a log has it.
type sasTransport struct {
	next  http.RoundTripper
	query string
}

func (t sasTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	signed := req.Clone(req.Context())
	signed.URL.RawQuery = strings.TrimPrefix(signed.URL.RawQuery+"&"+t.query, "&")

	resp, err := t.next.RoundTrip(signed)
	if err == nil {
		resp.Request = req
	}
	return resp, err
}

var jwtPattern = regexp.MustCompile(`eyJ[\w.-]+`)

// explainedCredential reports a failure in one line. The error wraps no cause, because a missing token
// file must not look like a missing blob.
type explainedCredential struct{ next azcore.TokenCredential }

func (c explainedCredential) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	token, err := c.next.GetToken(ctx, o)
	if err == nil || ctx.Err() != nil {
		return token, cmp.Or(ctx.Err(), err)
	}

	words := slices.DeleteFunc(strings.Fields(err.Error()), func(w string) bool { return strings.Trim(w, "-") == "" })
	return token, fmt.Errorf("cannot obtain a token for the workload identity: %.800s",
		jwtPattern.ReplaceAllString(strings.Join(words, " "), "(token)"))
}
