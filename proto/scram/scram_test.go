package scram

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/xdg-go/scram"
)

// runSCRAMLogin runs an exchange against a third-party SCRAM client and returns the user name.
func runSCRAMLogin(t *testing.T, m Mechanism, keys Keys, user, password string) (string, error) {
	t.Helper()
	hash := scram.SHA256
	if m == SHA512 {
		hash = scram.SHA512
	}

	c, err := hash.NewClient(user, password, "")
	if err != nil {
		t.Fatal(err)
	}

	conv := c.NewConversation()
	first, err := conv.Step("")
	if err != nil {
		t.Fatal(err)
	}

	x, err := Begin(m, []byte(first))
	if err != nil {
		return "", err
	}

	last, err := conv.Step(string(x.Challenge(keys, "servers-part")))
	if err != nil {
		t.Fatal(err)
	}

	answer, err := x.Finish([]byte(last))
	if err != nil {
		return x.User(), err
	}
	if _, err := conv.Step(string(answer)); err != nil || !conv.Valid() {
		t.Errorf("the client rejected the server-final message (error %v), want a valid server signature", err)
	}
	return x.User(), nil
}

func TestExchangeWithThirdPartyClient(t *testing.T) {
	for _, m := range []Mechanism{SHA256, SHA512} {
		keys, err := m.Keys("pencil", []byte("some salt"), Iterations)
		if err != nil {
			t.Fatal(err)
		}

		for _, user := range []string{"billing", "a,b=c", "=2C", "ü"} {
			if who, err := runSCRAMLogin(t, m, keys, user, "pencil"); err != nil || who != user {
				t.Errorf("%s login = user %q, %v, want %q", m, who, err, user)
			}
		}

		if _, err := runSCRAMLogin(t, m, keys, "billing", "Pencil"); !errors.Is(err, ErrRefused) {
			t.Errorf("%s login with a wrong password = %v, want ErrRefused", m, err)
		}
		if !m.Holds(keys, "pencil") || m.Holds(keys, "Pencil") {
			t.Errorf(
				"%s: Holds() rejected the right password or accepted a wrong one, want true only for the right one", m)
		}
	}
}

// The example exchange from RFC 7677, section 3.
const (
	exampleClientFirst = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO"
	exampleChallenge   = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"
	exampleClientFinal = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
	exampleServerFinal = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
)

func exampleSalt() []byte {
	return []byte{0x5b, 0x6d, 0x99, 0x68, 0x9d, 0x12, 0x35, 0x8e, 0xec, 0xa0, 0x4b, 0x14, 0x12, 0x36, 0xfa, 0x81}
}

func TestExchangeMatchesRFCExample(t *testing.T) {
	keys, err := SHA256.Keys("pencil", exampleSalt(), 4096)
	if err != nil {
		t.Fatal(err)
	}

	x, err := Begin(SHA256, []byte(exampleClientFirst))
	if err != nil {
		t.Fatal(err)
	}
	if got := x.Challenge(keys, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"); string(got) != exampleChallenge {
		t.Errorf("Challenge() = %q, want %q", got, exampleChallenge)
	}
	if got, err := x.Finish([]byte(exampleClientFinal)); err != nil || string(got) != exampleServerFinal {
		t.Errorf("Finish() = %q, %v, want %q", got, err, exampleServerFinal)
	}
}

func TestExchangeRejectsMalformedMessages(t *testing.T) {
	for _, first := range []string{
		"", "n,,", "n,,n=user", "n,,n=,r=x", "n,,r=x,n=user", "p=tls-unique,,n=user,r=x", "q,,n=user,r=x",
		"n,a=other,n=user,r=x",
		"n,,n=us=er,r=x", "n,,n=user,r=", "n,,n=user,r=x,tokenauth=true", "user\x00user\x00pencil",
	} {
		if _, err := Begin(SHA256, []byte(first)); !errors.Is(err, ErrMalformed) {
			t.Errorf("Begin(%q) = %v, want ErrMalformed", first, err)
		}
	}

	for _, last := range []string{
		"", "c=biws", "c=biws,r=else,p=AAAA", strings.Replace(exampleClientFinal, "biws", "eSws", 1),
		strings.TrimSuffix(exampleClientFinal, "ndVQ="), "c=biws,p=x",
	} {
		x, err := Begin(SHA256, []byte(exampleClientFirst))
		if err != nil {
			t.Fatal(err)
		}

		x.Challenge(Keys{
			Salt:       exampleSalt(),
			Iterations: 4096,
			Stored:     bytes.Repeat([]byte{1}, 32),
			Server:     bytes.Repeat([]byte{1}, 32),
		}, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")

		if _, err := x.Finish([]byte(last)); !errors.Is(err, ErrMalformed) {
			t.Errorf("Finish(%q) = %v, want ErrMalformed", last, err)
		}
	}
}

// FuzzExchange checks that no client input panics or authenticates without a valid proof.
func FuzzExchange(f *testing.F) {
	f.Add([]byte(exampleClientFirst), []byte(exampleClientFinal))
	f.Add([]byte("y,a=user,n=user,r=x"), []byte("c=eSxhPXVzZXIs,r=xservers,p=AAAA"))
	f.Fuzz(func(t *testing.T, first, last []byte) {
		x, err := Begin(SHA256, first)
		if err != nil {
			return
		}

		stored := bytes.Repeat([]byte{7}, 32) // a stored key for which no password is known
		x.Challenge(Keys{Salt: []byte("s"), Iterations: 4096, Stored: stored, Server: stored}, "servers")
		if _, err := x.Finish(last); err == nil {
			t.Errorf("Begin(%q) and Finish(%q) succeeded without the password, want an error", first, last)
		}
	})
}
