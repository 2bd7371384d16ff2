package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

const (
	tokenURLKey = "sasl.oauthbearer.token.endpoint.url"

	kafkaOAuthPackage = "org.apache.kafka.common.security.oauthbearer."
	strimziHandler    = "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
)

var (
	// bearerToken is the syntax of RFC 6750, and the extensions have that of RFC 7628.
	bearerToken    = regexp.MustCompile(`^[\w.~+/-]+=*$`)
	extensionName  = regexp.MustCompile(`^[A-Za-z]+$`)
	extensionValue = regexp.MustCompile(`^[ -~\t\r\n]+$`)
)

// tokenSource returns the token for one login. It must be safe for concurrent use.
type tokenSource func(context.Context) (string, error)

// loadOAuth reads the OAUTHBEARER settings of Kafka's Java client, of Strimzi and of librdkafka.
func (s settings) loadOAuth(dial dialFunc) (func() sasl.Mechanism, error) {
	o, err := s.loginOptions("OAuthBearer")
	if err != nil {
		return nil, err
	}

	handler := o.takeChoice(loginHandlerKey, kafkaOAuthPackage+"OAuthBearerLoginCallbackHandler",
		kafkaOAuthPackage+"secured.OAuthBearerLoginCallbackHandler", strimziHandler, iamOAuthHandler)
	if handler == iamOAuthHandler {
		o.takeChoice(clientHandlerKey, iamOAuthHandler)
		return o.loadIAMLogin(oauthMechanism)
	}

	o.takeChoice("sasl.oauthbearer.method", "oidc")
	o.takeChoice("sasl.oauthbearer.jwt.retriever.class", kafkaOAuthPackage+"DefaultJwtRetriever",
		kafkaOAuthPackage+"ClientCredentialsJwtRetriever", kafkaOAuthPackage+"FileJwtRetriever")

	// Java clients need these options to parse a token. This client passes any token on unparsed.
	for _, name := range []string{
		"sasl.oauthbearer.sub.claim.name", "sasl.oauthbearer.scope.claim.name",
		"oauth.username.claim", "oauth.access.token.is.jwt",
	} {
		o.take(name)
	}

	extensions := o.takeExtensions()
	nextToken, err := o.loadTokenSource(dial)
	if err != nil {
		return nil, err
	}

	return func() sasl.Mechanism { return &oauthLogin{nextToken: nextToken, extensions: extensions} }, nil
}

// oauthLogin is the OAUTHBEARER mechanism of one client.
type oauthLogin struct {
	nextToken  tokenSource
	extensions map[string]string
	latestErr  atomic.Pointer[error] // the result of the latest call of nextToken
}

func (*oauthLogin) Name() string { return oauthMechanism }

func (l *oauthLogin) Authenticate(ctx context.Context, addr string) (sasl.Session, []byte, error) {
	token, err := l.nextToken(ctx)
	l.latestErr.Store(&err)
	if err != nil {
		return nil, nil, err
	}
	return oauth.Auth{Token: token, Extensions: l.extensions}.AsMechanism().Authenticate(ctx, addr)
}

// explainLoginTimeout adds the cause to a timeout if the client cannot get a token. kgo retries the
// login until the request's deadline, and then returns only the context's error.
func explainLoginTimeout(client *kgo.Client, err error) error {
	mechanisms, _ := client.OptValue(kgo.SASL).([]sasl.Mechanism)
	if len(mechanisms) == 0 || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}

	if login, ok := mechanisms[0].(*oauthLogin); ok {
		if cause := login.latestErr.Load(); cause != nil && *cause != nil {
			return fmt.Errorf("%w (%w)", *cause, err)
		}
	}
	return err
}

func (o *loginOptions) takeExtensions() map[string]string {
	const listKey = "sasl.oauthbearer.extensions"
	isValid := func(name, value string) bool {
		return extensionName.MatchString(name) && name != "auth" && extensionValue.MatchString(value)
	}

	extensions := o.takePrefixed("extension_", "oauth.sasl.extension.")
	for _, name := range slices.Sorted(maps.Keys(extensions)) {
		if !isValid(name, extensions[name]) {
			o.failf("the SASL extension %s is invalid; use a name of letters other than auth, and an ASCII value", name)
		}
	}

	for pair := range strings.FieldsFuncSeq(o.take(listKey), func(r rune) bool { return r == ',' }) {
		name, value, _ := strings.Cut(pair, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if !isValid(name, value) {
			o.failf("%s is invalid; write name=value, separated by commas", listKey)
		}

		extensions[name] = value
	}
	return extensions
}

// loadTokenSource reads the remaining options, and rejects those that the source does not use.
func (o *loginOptions) loadTokenSource(dial dialFunc) (tokenSource, error) {
	if path := o.take("oauth.access.token.location"); path != "" {
		return o.loadTokenFile("oauth.access.token.location", path)
	}
	if token := o.take("oauth.access.token"); token != "" {
		if !bearerToken.MatchString(token) {
			o.failf("oauth.access.token is not a bearer token; write only the access token")
		}
		return func(context.Context) (string, error) { return token, nil }, o.finish()
	}

	// The parser's error is dropped, because it quotes the URL.
	address, err := url.Parse(trimQuotes(o.take(tokenURLKey, "oauth.token.endpoint.uri")))
	if err != nil {
		return nil, errInvalidTokenURL
	}
	if address.Scheme == "file" {
		if address.Host != "" && address.Host != "localhost" {
			return nil, errInvalidTokenURL
		}
		return o.loadTokenFile(tokenURLKey, pathOfFileURL(address))
	}

	endpoint, err := o.loadTokenEndpoint(address, dial)
	if err != nil {
		return nil, err
	}
	return newTokenCache(endpoint.requestToken).token, nil
}

func pathOfFileURL(address *url.URL) string {
	if address.Opaque != "" {
		return address.Opaque
	}
	if withDrive := strings.TrimPrefix(address.Path, "/"); filepath.VolumeName(withDrive) != "" {
		return withDrive
	}
	return address.Path
}

// loadTokenFile returns a source that reads the file for each login, because another program renews it.
func (o *loginOptions) loadTokenFile(key, path string) (tokenSource, error) {
	if err := o.finish(); err != nil {
		return nil, err
	}

	read := func(context.Context) (string, error) {
		token, err := readToken(path)
		if err != nil {
			return "", temporaryError(fmt.Sprintf("read the token file in %s: %v", key, err))
		}
		return token, nil
	}

	_, err := read(context.Background())
	return read, err
}

func readToken(path string) (string, error) {
	data, err := readFile(path)
	if err != nil {
		return "", err
	}

	data, err = usertext.DecodeStrict(data)
	if err != nil {
		return "", err
	}

	token := usertext.TrimToken(string(data))
	if !bearerToken.MatchString(token) {
		return "", errors.New("the content is not a bearer token; save only the access token in the file")
	}
	return token, nil
}
