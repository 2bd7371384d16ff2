package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"fmt"
	"hash"
)

// Mechanism is one of SCRAM's, by its name in SASL.
type Mechanism string

// The mechanisms.
const (
	SHA256 Mechanism = "SCRAM-SHA-256"
	SHA512 Mechanism = "SCRAM-SHA-512"
)

// Iterations is how often a new password is hashed: as Kafka does.
const Iterations = 4096

// IterationsMax is how often one may be hashed at most: a log-in costs as much.
const IterationsMax = 16384

// SaltBytes is how long the salt of a new password is.
const SaltBytes = 24

// Valid says whether there is such a mechanism.
func (m Mechanism) Valid() bool { return m == SHA256 || m == SHA512 }

// KeyBytes is how long its keys are.
func (m Mechanism) KeyBytes() int { return m.hash().Size() }

func (m Mechanism) hash() hash.Hash {
	if m == SHA512 {
		return sha512.New()
	}
	return sha256.New()
}

func (m Mechanism) digest(b []byte) []byte {
	h := m.hash()
	h.Write(b)
	return h.Sum(nil)
}

func (m Mechanism) mac(key []byte, text string) []byte {
	h := hmac.New(m.hash, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// Keys are what is kept of a password: enough to check it, and not enough to log in.
type Keys struct {
	Salt           []byte
	Iterations     int
	Stored, Server []byte
}

// New derives them with a salt that it draws.
func (m Mechanism) New(password string) (Keys, error) {
	salt := make([]byte, SaltBytes)
	_, _ = rand.Read(salt) // it never fails
	return m.Keys(password, salt, Iterations)
}

// Keys derives them. It takes a millisecond, which is what it is for.
func (m Mechanism) Keys(password string, salt []byte, iterations int) (Keys, error) {
	salted, err := pbkdf2.Key(m.hash, password, salt, iterations, m.hash().Size())
	if err != nil {
		return Keys{}, fmt.Errorf("scram: derive keys: %w", err)
	}
	return m.Salted(salted, salt, iterations), nil
}

// Salted derives them from a password that is hashed already, as Kafka's tools send it.
func (m Mechanism) Salted(password, salt []byte, iterations int) Keys {
	return Keys{Salt: salt, Iterations: iterations, Stored: m.digest(m.mac(password, "Client Key")), Server: m.mac(password, "Server Key")}
}

// Holds says whether the keys are those of a password.
func (m Mechanism) Holds(k Keys, password string) bool {
	again, err := m.Keys(password, k.Salt, k.Iterations)
	return err == nil && subtle.ConstantTimeCompare(again.Stored, k.Stored) == 1
}
