package tokens

import (
	"errors"
	"strings"
)

// ErrMalformed means that a client's message is not valid SASL OAUTHBEARER.
var ErrMalformed = errors.New(
	"tokens: malformed SASL OAUTHBEARER message: expected a bearer token as specified in RFC 7628")

// ParseOAuthBearer parses a client's first SASL OAUTHBEARER message. It returns the token and the
// authorization identity, which is empty if the client acts as the token's own user. Other fields,
// such as Kafka's extensions, are ignored.
func ParseOAuthBearer(message []byte) (token, authzID string, err error) {
	header, rest, ok := strings.Cut(string(message), "\x01")
	fields := strings.Split(header, ",")
	if !ok || len(fields) != 3 || fields[0] != "n" || fields[2] != "" || !strings.HasSuffix("\x01"+rest, "\x01\x01") {
		return "", "", ErrMalformed
	}

	if fields[1] != "" {
		authzID, ok = strings.CutPrefix(fields[1], "a=")
		if !ok || authzID == "" {
			return "", "", ErrMalformed
		}
		authzID = strings.NewReplacer("=2C", ",", "=3D", "=").Replace(authzID)
	}

	for pair := range strings.SplitSeq(rest, "\x01") {
		key, value, _ := strings.Cut(pair, "=")
		scheme, text, _ := strings.Cut(value, " ")
		if key == "auth" && strings.EqualFold(scheme, "bearer") {
			token = strings.TrimSpace(text)
		}
	}

	if token == "" {
		return "", "", ErrMalformed
	}
	return token, authzID, nil
}
