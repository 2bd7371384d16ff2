package tokens

import (
	"errors"
	"strings"
)

// ErrMalformed: a client's message is not one of OAUTHBEARER.
var ErrMalformed = errors.New("tokens: malformed SASL OAUTHBEARER message: expected a bearer token as specified in RFC 7628")

// Carried returns the token in a client's first message of SASL's OAUTHBEARER, and as whom the client wants to act; empty = as who the token
// is about. What else the message has, such as Kafka's extensions, is left out.
func Carried(message []byte) (token, as string, err error) {
	header, rest, ok := strings.Cut(string(message), "\x01")
	fields := strings.Split(header, ",")
	if !ok || len(fields) != 3 || fields[0] != "n" || fields[2] != "" || !strings.HasSuffix("\x01"+rest, "\x01\x01") {
		return "", "", ErrMalformed
	}
	if fields[1] != "" {
		if as, ok = strings.CutPrefix(fields[1], "a="); !ok || as == "" {
			return "", "", ErrMalformed
		}
		as = strings.NewReplacer("=2C", ",", "=3D", "=").Replace(as)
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
	return token, as, nil
}
