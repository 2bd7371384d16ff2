package source

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
)

// Together, these defaults are shorter than bounded.RequestTimeout, so that the error of a request
// can name the endpoint.
const (
	tokenConnectTimeout = 5 * time.Second
	tokenReadTimeout    = 5 * time.Second
)

// tokenErrorAdvice holds the error codes of RFC 6749. Errors quote no other text of a response,
// because it can repeat the client secret.
var tokenErrorAdvice = map[string]string{
	"invalid_client":         "check the client ID and the client secret",
	"invalid_grant":          "check the client ID and the client secret",
	"invalid_request":        "check the scope and the audience",
	"invalid_scope":          "check the scope",
	"unauthorized_client":    "check the client secret, and allow the client to use the client credentials grant",
	"unsupported_grant_type": "enable the client credentials grant at the identity provider",
}

// tokenEndpoint requests tokens with the client credentials grant.
type tokenEndpoint struct {
	host   string // the only part of the URL that errors quote
	grant  clientcredentials.Config
	client *http.Client
}

func (o *loginOptions) loadTokenEndpoint(address *url.URL, dial dialFunc) (*tokenEndpoint, error) {
	grant := clientcredentials.Config{
		ClientID: o.take("sasl.oauthbearer.client.credentials.client.id", "clientId",
			"oauth.client.id", "sasl.oauthbearer.client.id"),
		ClientSecret: o.take("sasl.oauthbearer.client.credentials.client.secret", "clientSecret",
			"oauth.client.secret", "sasl.oauthbearer.client.secret"),
		Scopes:    strings.Fields(o.take("sasl.oauthbearer.scope", "scope", "oauth.scope")),
		TokenURL:  address.String(),
		AuthStyle: oauth2.AuthStyleInHeader,
	}
	if audience := o.take("oauth.audience"); audience != "" {
		grant.EndpointParams = url.Values{"audience": {audience}}
	}

	client := o.takeHTTPClient(address, dial)
	if o.takeChoice("sasl.oauthbearer.header.urlencode", "true", "false") != "true" {
		client.Transport = unescapedBasicAuth{client.Transport, grant.ClientID, grant.ClientSecret}
	}

	isHTTP := address.Scheme == "https" || address.Scheme == "http"
	switch err := o.finish(); {
	case err != nil:
		return nil, err
	case !isHTTP, address.User != nil, !brokerAddress.MatchString(address.Host):
		return nil, errInvalidTokenURL
	case grant.ClientID == "" || grant.ClientSecret == "":
		return nil, errors.New("the OAuth client ID or secret is missing; set clientId and clientSecret in " +
			"sasl.jaas.config, or sasl.oauthbearer.client.credentials.client.id and .secret")
	}
	return &tokenEndpoint{host: address.Host, grant: grant, client: client}, nil
}

func (o *loginOptions) takeHTTPClient(address *url.URL, dial dialFunc) *http.Client {
	connectTimeout := cmp.Or(o.takeDuration("sasl.login.connect.timeout.ms", time.Millisecond),
		o.takeDuration("oauth.connect.timeout.seconds", time.Second), tokenConnectTimeout)
	readTimeout := cmp.Or(o.takeDuration("sasl.login.read.timeout.ms", time.Millisecond),
		o.takeDuration("oauth.read.timeout.seconds", time.Second), tokenReadTimeout)

	tlsConfig, err := o.takeEndpointTLS(address)
	if err != nil {
		o.failf("read the TLS options of the token endpoint: %w", err)
	}

	return &http.Client{
		Timeout: connectTimeout + readTimeout,
		// A redirect would send the client secret to another address.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy:                 http.ProxyFromEnvironment,
			TLSClientConfig:       tlsConfig,
			ResponseHeaderTimeout: readTimeout,
			DisableKeepAlives:     true,
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, connectTimeout)
				defer cancel()

				return dial(ctx, addr)
			},
		},
	}
}

// takeEndpointTLS reads the ssl options of the JAAS entry. As in Java, the ssl properties outside
// that entry apply only to the brokers.
func (o *loginOptions) takeEndpointTLS(address *url.URL) (*tls.Config, error) {
	s := settings{}
	for name, value := range o.takePrefixed("ssl.", "oauth.ssl.", "https.") {
		s["ssl."+strings.ToLower(name)] = value
	}
	if err := s.validate("", false, true); err != nil {
		return nil, err
	}

	newTLS, err := s.loadTLS()
	if err != nil {
		return nil, err
	}

	config := newTLS("") // net/http sets the host name
	if address.Scheme == "http" && (config.RootCAs != nil || config.Certificates != nil) {
		return nil, errors.New("the certificates are unused; remove them, or use an https URL")
	}
	return config, nil
}

// unescapedBasicAuth sends the client ID and secret as they are, which is Kafka's default. Package
// oauth2 always URL-encodes them, and some identity providers do not decode them.
type unescapedBasicAuth struct {
	next       http.RoundTripper
	id, secret string
}

func (a unescapedBasicAuth) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.SetBasicAuth(a.id, a.secret)
	return a.next.RoundTrip(req)
}

func (e *tokenEndpoint) requestToken(ctx context.Context) (*oauth2.Token, error) {
	token, err := e.grant.Token(context.WithValue(ctx, oauth2.HTTPClient, e.client))
	if err == nil {
		return token, nil
	}

	cause, isTemporary := describeTokenError(err)
	message := fmt.Sprintf("request a token from the token endpoint at %s: %s", e.host, cause)
	if isTemporary {
		return nil, temporaryError(message)
	}
	return nil, errors.New(message)
}

func describeTokenError(err error) (cause string, isTemporary bool) {
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		status := refusal.Response.StatusCode
		cause = fmt.Sprintf("HTTP status %d", status)
		if status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout {
			return cause, true
		}
		if advice := tokenErrorAdvice[refusal.ErrorCode]; advice != "" {
			return fmt.Sprintf("%s (%s); %s", cause, refusal.ErrorCode, advice), false
		}
		return cause + "; check the endpoint's URL, the client ID and the client secret", false
	}

	failure, ok := errors.AsType[*url.Error](err)
	if !ok {
		return err.Error() + "; check the endpoint's URL", false
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return failure.Err.Error() + "; add the option ssl.truststore.location to sasl.jaas.config", false
	}

	_, isBadCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	return failure.Err.Error(), !isBadCertificate
}
