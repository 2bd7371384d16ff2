package scram

import (
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// Exchange is one attempt to log in.
type Exchange struct {
	mechanism Mechanism
	user      string
	header    string // of GS2, as the client began
	bare      string // the client's first message without it
	challenge string
	nonce     string
	keys      Keys
}

var (
	// ErrMalformed: a message is not one of SCRAM's, or not the one that is due.
	ErrMalformed = errors.New("scram: malformed client message")
	// ErrRefused: the client has not proved that it knows the password.
	ErrRefused = errors.New("scram: user or password is wrong")
)

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrMalformed, fmt.Sprintf(format, args...))
}

// Begin reads a client's first message.
func Begin(m Mechanism, first []byte) (*Exchange, error) {
	parts := strings.SplitN(string(first), ",", 3)
	if len(parts) < 3 {
		return nil, malformed("missing GS2 header at the start of the client's first SCRAM message")
	}
	x := &Exchange{mechanism: m, header: parts[0] + "," + parts[1] + ",", bare: parts[2]}
	if err := x.readBare(); err != nil {
		return nil, err
	}
	if err := x.checkHeader(parts[0], parts[1]); err != nil {
		return nil, err
	}
	return x, nil
}

func (x *Exchange) readBare() (err error) {
	fields := strings.Split(x.bare, ",")
	if len(fields) < 2 || !strings.HasPrefix(fields[0], "n=") || !strings.HasPrefix(fields[1], "r=") {
		return malformed("missing user name or nonce")
	}
	for _, more := range fields[2:] {
		if strings.HasPrefix(more, "tokenauth=") {
			return malformed("delegation tokens are not supported")
		}
	}
	if x.nonce = fields[1][2:]; x.nonce == "" {
		return malformed("empty nonce")
	}
	x.user, err = unescape(fields[0][2:])
	return err
}

// checkHeader judges what GS2 adds: a client may name the user once more as the one that it wants to be.
func (x *Exchange) checkHeader(binding, wanted string) error {
	if binding != "n" && binding != "y" {
		return malformed("invalid GS2 flag %.20q: channel binding is not supported", binding)
	}
	if wanted == "" {
		return nil
	}
	name, ok := strings.CutPrefix(wanted, "a=")
	if other, err := unescape(name); !ok || err != nil || other != x.user {
		return malformed("the authorization identity must match the user name")
	}
	return nil
}

// unescape reads a name, in which commas and equal signs are written otherwise.
func unescape(name string) (string, error) {
	plain := strings.NewReplacer("=2C", ",", "=3D", "").Replace(name)
	if name == "" || strings.Contains(plain, "=") {
		return "", malformed("invalid user name %.80q", name)
	}
	return strings.NewReplacer("=2C", ",", "=3D", "=").Replace(name), nil
}

// User is who wants to log in.
func (x *Exchange) User() string { return x.user }

// Challenge answers the first message. nonce is drawn for it, and printable without commas.
func (x *Exchange) Challenge(k Keys, nonce string) []byte {
	x.keys, x.nonce = k, x.nonce+nonce
	x.challenge = fmt.Sprintf("r=%s,s=%s,i=%d", x.nonce, base64.StdEncoding.EncodeToString(k.Salt), k.Iterations)
	return []byte(x.challenge)
}

// Finish reads a client's last message. Without an error the client has proved that it knows the password, and is answered so.
func (x *Exchange) Finish(last []byte) ([]byte, error) {
	said, proof, ok := strings.Cut(string(last), ",p=")
	fields := strings.Split(said, ",")
	if !ok || len(fields) < 2 || !strings.HasPrefix(fields[0], "c=") || !strings.HasPrefix(fields[1], "r=") {
		return nil, malformed("missing proof, nonce or channel binding field in the client's final SCRAM message")
	}
	header, err := base64.StdEncoding.DecodeString(fields[0][2:])
	if err != nil || string(header) != x.header {
		return nil, malformed("the GS2 header in the client's final message differs from the header in its first message")
	}
	// librdkafka before 2.6.1 puts its own part of the nonce in front once more.
	if !strings.HasSuffix(fields[1][2:], x.nonce) {
		return nil, malformed("the nonce does not match the server's nonce")
	}
	proved, err := base64.StdEncoding.DecodeString(proof)
	if err != nil || len(proved) != len(x.keys.Stored) {
		return nil, malformed("the client proof has an invalid encoding or length")
	}
	text := x.bare + "," + x.challenge + "," + said
	subtle.XORBytes(proved, proved, x.mechanism.mac(x.keys.Stored, text))
	if subtle.ConstantTimeCompare(x.mechanism.digest(proved), x.keys.Stored) != 1 {
		return nil, ErrRefused
	}
	return []byte("v=" + base64.StdEncoding.EncodeToString(x.mechanism.mac(x.keys.Server, text))), nil
}
