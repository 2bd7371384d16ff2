package access

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"sync"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// ErrInvalidCredentials means that the user name or the password is wrong. It does not reveal
// which.
var ErrInvalidCredentials = errors.New("user or password is wrong")

// passwordCacheEntriesMax bounds the cached password checks, both successful and failed.
const passwordCacheEntriesMax = 16_384

// Passwords verifies passwords. Hashing a password deliberately takes about a millisecond, and
// every gRPC call carries a password. Results are therefore cached until the user's record changes.
// The cache key is an HMAC under a per-process secret.
//
// Only one password is hashed at a time, so that a brute-force attempt occupies at most one CPU.
type Passwords struct {
	clusterMetadata    func() *metadata.State
	cacheKeyHMACSecret []byte

	passwordHashingMu sync.Mutex
	mu                sync.Mutex // guards checkResultCache
	checkResultCache  map[[sha256.Size]byte]passwordCheckResult
}

// passwordCheckResult is the cached result of a password check.
type passwordCheckResult struct {
	user            *metav1.User // the user's record at the time of the check; nil for an unknown user
	passwordCorrect bool
}

// NewPasswords returns a Passwords that checks against the users in the metadata.
func NewPasswords(meta func() *metadata.State) *Passwords {
	key := make([]byte, sha256.Size)
	_, _ = rand.Read(key) // never fails
	return &Passwords{
		clusterMetadata:    meta,
		cacheKeyHMACSecret: key,
		checkResultCache:   map[[sha256.Size]byte]passwordCheckResult{},
	}
}

// Check returns the current user record if the password is correct, and otherwise
// ErrInvalidCredentials.
func (p *Passwords) Check(name, password string) (*metav1.User, error) {
	user, _ := p.clusterMetadata().Access().User(name)
	key := p.cacheKey(name, password)
	if correct, ok := p.cachedResult(key, user); ok {
		return userOrLoginError(user, correct)
	}

	p.passwordHashingMu.Lock()
	defer p.passwordHashingMu.Unlock()

	if correct, ok := p.cachedResult(key, user); ok { // a concurrent call may have cached it
		return userOrLoginError(user, correct)
	}

	mechanism, keys := p.Keys(name, "")
	correct := mechanism.Holds(keys, password) && user != nil
	p.cacheResult(key, passwordCheckResult{user, correct})
	return userOrLoginError(user, correct)
}

func userOrLoginError(user *metav1.User, correct bool) (*metav1.User, error) {
	if !correct {
		return nil, ErrInvalidCredentials
	}
	return user, nil
}

// Keys returns a user's stored SCRAM keys for mechanism m, or for any mechanism if m is empty. An
// unknown user gets stable fake keys that match no password, so that clients cannot discover which
// users exist.
func (p *Passwords) Keys(name string, m scram.Mechanism) (scram.Mechanism, scram.Keys) {
	user, _ := p.clusterMetadata().Access().User(name)
	for _, c := range user.GetCredentials() {
		if is := scram.Mechanism(c.GetMechanism()); m == "" || m == is {
			return is, scram.Keys{
				Salt:       c.GetSalt(),
				Iterations: int(c.GetIterations()),
				Stored:     c.GetStoredKey(),
				Server:     c.GetServerKey(),
			}
		}
	}

	if m == "" {
		m = scram.SHA256
	}

	fake := p.cacheKey(name, "")
	return m, m.Salted(fake[:], fake[:scram.SaltBytes], scram.Iterations)
}

func (p *Passwords) cacheKey(name, password string) (t [sha256.Size]byte) {
	h := hmac.New(sha256.New, p.cacheKeyHMACSecret)
	h.Write([]byte(name + ":" + password)) // unambiguous: user names contain no colon
	h.Sum(t[:0])
	return t
}

// cachedResult returns the cached result of a password check. ok is false if there is none, or if
// the user's record has changed since the check.
func (p *Passwords) cachedResult(key [sha256.Size]byte, user *metav1.User) (correct, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, ok := p.checkResultCache[key]
	return c.passwordCorrect, ok && c.user == user
}

func (p *Passwords) cacheResult(key [sha256.Size]byte, c passwordCheckResult) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for other := range p.checkResultCache { // evict in any order: an evicted password is just hashed again
		if len(p.checkResultCache) < passwordCacheEntriesMax {
			break
		}
		delete(p.checkResultCache, other)
	}

	p.checkResultCache[key] = c
}
