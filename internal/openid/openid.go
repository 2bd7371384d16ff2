package openid

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

const (
	// requestTimeout limits one request to the provider, including its response body.
	requestTimeout    = 10 * time.Second
	discoveryBytesMax = 1 << 20
)

// IsPrivateURL reports whether text is an https URL, or an http URL on loopback.
func IsPrivateURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "https" || u.Scheme == "http" && isLoopback(u.Hostname()))
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// NewHTTPClient returns a client that trusts only the CAs in caFile, or the system's if caFile is
// empty. It follows no redirects, so secrets and keys travel only to and from the configured address.
func NewHTTPClient(caFile string) (*http.Client, error) {
	client := &http.Client{
		Timeout:       requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if caFile == "" {
		return client, nil
	}

	pem, err := usertext.ReadFile(caFile)
	if err != nil {
		return nil, err
	}

	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("the CA file %s contains no PEM certificate", caFile)
	}

	client.Transport = &http.Transport{
		Proxy:             http.ProxyFromEnvironment,
		TLSClientConfig:   &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		DisableKeepAlives: true, // callers do not close the client
	}
	return client, nil
}

// Provider is the configuration that an identity provider publishes. Each URL is either empty or
// passes IsPrivateURL.
type Provider struct {
	Issuer        string   `json:"issuer"`
	AuthURL       string   `json:"authorization_endpoint"`
	TokenURL      string   `json:"token_endpoint"`
	DeviceAuthURL string   `json:"device_authorization_endpoint"`
	RevocationURL string   `json:"revocation_endpoint"`
	PKCEMethods   []string `json:"code_challenge_methods_supported"`
}

// Discover fetches the configuration of an issuer. Its errors name issuerFlag, the setting that
// holds the issuer.
func Discover(ctx context.Context, client *http.Client, issuer, issuerFlag string) (Provider, error) {
	address := strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	p, err := fetchProvider(ctx, client, address, issuerFlag)
	if err == nil && p.Issuer != issuer {
		err = fmt.Errorf("its issuer is %.200q, which does not match %s", p.Issuer, issuerFlag)
	}
	if err != nil {
		return Provider{}, fmt.Errorf("cannot read the identity provider's configuration at %s: %w", address, err)
	}
	return p, nil
}

func fetchProvider(ctx context.Context, client *http.Client, address, issuerFlag string) (Provider, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return Provider{}, err
	}

	resp, err := client.Do(req)
	if err != nil {
		return Provider{}, errors.Unwrap(err) // the caller names the URL
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return Provider{}, fmt.Errorf("the status is %d; check %s", resp.StatusCode, issuerFlag)
	}
	return parseProvider(resp.Body)
}

func parseProvider(document io.Reader) (p Provider, err error) {
	if err := json.NewDecoder(io.LimitReader(document, discoveryBytesMax)).Decode(&p); err != nil {
		return Provider{}, err
	}

	for _, optional := range []*string{&p.AuthURL, &p.DeviceAuthURL, &p.RevocationURL} {
		if !IsPrivateURL(*optional) {
			*optional = ""
		}
	}
	if !IsPrivateURL(p.TokenURL) {
		return Provider{}, errors.New("token_endpoint must be an https:// URL")
	}
	return p, nil
}
