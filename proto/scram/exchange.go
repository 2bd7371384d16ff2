package scram

import (
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// Exchange holds the server's state for one authentication attempt.
type Exchange struct {
	mechanism          Mechanism
	user               string
	gs2Header          string // GS2 header of the client's first message
	clientFirstBare    string // the client's first message without the GS2 header
	serverFirstMessage string
	nonce              string
	keys               Keys
}

var (
	// ErrMalformed means that a client message is not valid SCRAM or arrived out of sequence.
	ErrMalformed = errors.New("scram: malformed client message")
	// ErrRefused means that the client's proof does not match the stored keys.
	ErrRefused = errors.New("scram: user or password is wrong")
)

func malformedErrorf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}

// Begin parses the client's first message and starts an exchange.
func Begin(m Mechanism, first []byte) (*Exchange, error) {
	parts := strings.SplitN(string(first), ",", 3)
	if len(parts) < 3 {
		return nil, malformedErrorf("missing GS2 header at the start of the client's first SCRAM message")
	}

	x := &Exchange{mechanism: m, gs2Header: parts[0] + "," + parts[1] + ",", clientFirstBare: parts[2]}
	if err := x.parseClientFirstBare(); err != nil {
		return nil, err
	}
	if err := x.checkGS2Header(parts[0], parts[1]); err != nil {
		return nil, err
	}
	return x, nil
}

func (x *Exchange) parseClientFirstBare() (err error) {
	fields := strings.Split(x.clientFirstBare, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "n=") || !strings.HasPrefix(fields[1], "r=") {
		return malformedErrorf("missing user name or nonce")
	}

	for _, more := range fields[2:] {
		if strings.HasPrefix(more, "tokenauth=") {
			return malformedErrorf("delegation tokens are not supported")
		}
	}

	x.nonce = fields[1][2:]
	if x.nonce == "" {
		return malformedErrorf("empty nonce")
	}

	x.user, err = unescapeUserName(fields[0][2:])
	return err
}

// checkGS2Header validates the GS2 header. An authorization identity is allowed only if it equals
// the user name.
func (x *Exchange) checkGS2Header(binding, authzID string) error {
	if binding != "n" && binding != "y" {
		return malformedErrorf("invalid GS2 flag %.20q: channel binding is not supported", binding)
	}
	if authzID == "" {
		return nil
	}

	name, ok := strings.CutPrefix(authzID, "a=")
	if other, err := unescapeUserName(name); !ok || err != nil || other != x.user {
		return malformedErrorf("the authorization identity must match the user name")
	}
	return nil
}

// unescapeUserName decodes a SCRAM user name. SCRAM escapes a comma as "=2C" and an equals sign as
// "=3D".
func unescapeUserName(name string) (string, error) {
	plain := strings.NewReplacer("=2C", ",", "=3D", "").Replace(name)
	if name == "" || strings.Contains(plain, "=") {
		return "", malformedErrorf("invalid user name %.80q", name)
	}
	return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(name), nil
}

// User returns the user name that the client sent.
func (x *Exchange) User() string { return x.user }

// Challenge returns the response to the client's first message. nonce must be random, new for this
// exchange, printable and free of commas.
func (x *Exchange) Challenge(k Keys, nonce string) []byte {
	x.keys = k
	x.nonce = x.nonce + nonce
	x.serverFirstMessage = fmt.Sprintf("r=%s,s=%s,i=%d", x.nonce, base64.StdEncoding.EncodeToString(k.Salt),
		k.Iterations)
	return []byte(x.serverFirstMessage)
}

// Finish verifies the proof in the client's final message. A nil error means that the client is
// authenticated, and the returned bytes are the server's final message.
func (x *Exchange) Finish(last []byte) ([]byte, error) {
	withoutProof, proof, ok := strings.Cut(string(last), ",p=")
	fields := strings.Split(withoutProof, ",")
	if !ok || len(fields) < 2 || !strings.HasPrefix(fields[0], "c=") || !strings.HasPrefix(fields[1], "r=") {
		return nil, malformedErrorf("missing proof, nonce or channel binding field in the client's final SCRAM message")
	}

	header, err := base64.StdEncoding.DecodeString(fields[0][2:])
	if err != nil || string(header) != x.gs2Header {
		return nil, malformedErrorf(
			"the GS2 header in the client's final message differs from the header in its first message")
	}

	// Compare only the end of the nonce, because librdkafka before 2.6.1 sends the client's part of
	// the nonce twice.
	if !strings.HasSuffix(fields[1][2:], x.nonce) {
		return nil, malformedErrorf("the nonce does not match the server's nonce")
	}

	clientKey, err := base64.StdEncoding.DecodeString(proof)
	if err != nil || len(clientKey) != len(x.keys.Stored) {
		return nil, malformedErrorf("the client proof has an invalid encoding or length")
	}

	text := x.clientFirstBare + "," + x.serverFirstMessage + "," + withoutProof
	subtle.XORBytes(clientKey, clientKey, x.mechanism.computeHMAC(x.keys.Stored, text))
	if subtle.ConstantTimeCompare(x.mechanism.digest(clientKey), x.keys.Stored) != 1 {
		return nil, ErrRefused
	}
	return []byte("v=" + base64.StdEncoding.EncodeToString(x.mechanism.computeHMAC(x.keys.Server, text))), nil
}
