package oidc

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/access/tokens"
)

const (
	sessionDuration = time.Hour
	sessionCookie   = "session"
	// With sessionGroupsMax hashes of groupHashBytes each, the cookie stays below the 4 KiB that browsers keep.
	sessionGroupsMax = 300
	groupHashBytes   = 8
	keyBytes         = 32
)

var (
	// ErrNoSession means that the request has no session cookie of this cluster, or an altered one.
	ErrNoSession = errors.New("not signed in")
	// ErrExpired means that the user was signed in until recently.
	ErrExpired = errors.New("the session has expired")
)

// Sessions writes and reads the encrypted cookies.
type Sessions struct {
	cipher       cipher.AEAD
	groupKey     []byte
	cookiePrefix string // tells apart clusters on one host, because cookies ignore the port
	isSecure     bool
}

func newSessions(cfg Config) (*Sessions, error) {
	keys, err := hkdf.Key(sha256.New, []byte(cfg.ClientSecret), []byte(cfg.ClusterID), "console session", 2*keyBytes)
	if err != nil {
		return nil, err
	}

	block, err := aes.NewCipher(keys[:keyBytes])
	if err != nil {
		return nil, err
	}

	s := &Sessions{
		groupKey:     keys[keyBytes:],
		cookiePrefix: fmt.Sprintf("multiraft-%.8s-", cfg.ClusterID),
		isSecure:     strings.HasPrefix(strings.ToLower(cfg.ConsoleURL), "https:"),
	}
	s.cipher, err = cipher.NewGCMWithRandomNonce(block)
	return s, err
}

// Fingerprint is equal for nodes that can read each other's cookies. It does not reveal the key.
func (s *Sessions) Fingerprint() []byte { return s.hashGroup("") }

func (s *Sessions) hashGroup(name string) []byte {
	mac := hmac.New(sha256.New, s.groupKey)
	mac.Write([]byte(name))
	return mac.Sum(nil)[:groupHashBytes]
}

// A session is encoded as the expiry in Unix seconds, the user's name, a zero byte, and the hashes of the groups.
func (s *Sessions) start(w http.ResponseWriter, identity tokens.TokenIdentity) error {
	groups := identity.Groups.Names()
	if len(groups) > sessionGroupsMax {
		return fmt.Errorf("the user has %d groups, and the console's limit is %d; "+
			"let the identity provider send only the groups that the cluster needs", len(groups), sessionGroupsMax)
	}

	session := binary.BigEndian.AppendUint64(nil, uint64(time.Now().Add(sessionDuration).Unix()))
	session = append(append(session, identity.User...), 0)
	for _, name := range groups {
		session = append(session, s.hashGroup(name)...)
	}

	// The browser keeps the cookie past the expiry, so that a page can sign in again by itself.
	s.setCookie(w, sessionCookie, "/", 0, session)
	return nil
}

// Identity returns the user of the request's session, with those of knownGroups that the user belongs to.
func (s *Sessions) Identity(r *http.Request, knownGroups func() []string) (id tokens.TokenIdentity, err error) {
	session, ok := s.readCookie(r, sessionCookie)
	if !ok {
		return id, ErrNoSession
	}

	expiresAt := time.Unix(int64(binary.BigEndian.Uint64(session)), 0)
	if !time.Now().Before(expiresAt) {
		return id, ErrExpired
	}

	user, hashes, _ := bytes.Cut(session[8:], []byte{0})
	isMember := map[string]bool{}
	for hash := range slices.Chunk(hashes, groupHashBytes) {
		isMember[string(hash)] = true
	}

	groups := slices.DeleteFunc(knownGroups(), func(name string) bool { return !isMember[string(s.hashGroup(name))] })
	return tokens.TokenIdentity{User: string(user), ExpiresAt: expiresAt, Groups: access.NewGroups(groups)}, nil
}

// End deletes the browser's session.
func (s *Sessions) End(w http.ResponseWriter) { s.deleteCookie(w, sessionCookie, "/") }

// setCookie authenticates the name too, so that no cookie can stand in for another.
func (s *Sessions) setCookie(w http.ResponseWriter, name, path string, lifetime time.Duration, value []byte) {
	c := s.newCookie(name, path)
	c.Value = base64.RawURLEncoding.EncodeToString(s.cipher.Seal(nil, nil, value, []byte(name)))
	c.MaxAge = int(lifetime.Seconds())
	http.SetCookie(w, c)
}

func (s *Sessions) readCookie(r *http.Request, name string) (value []byte, ok bool) {
	c, err := r.Cookie(s.cookiePrefix + name)
	if err != nil {
		return nil, false
	}

	sealed, err := base64.RawURLEncoding.Strict().DecodeString(c.Value)
	if err == nil {
		value, err = s.cipher.Open(nil, nil, sealed, []byte(name))
	}
	return value, err == nil
}

func (s *Sessions) deleteCookie(w http.ResponseWriter, name, path string) {
	c := s.newCookie(name, path)
	c.MaxAge = -1
	http.SetCookie(w, c)
}

func (s *Sessions) newCookie(name, path string) *http.Cookie {
	return &http.Cookie{
		Name: s.cookiePrefix + name, Path: path, HttpOnly: true, Secure: s.isSecure, SameSite: http.SameSiteLaxMode,
	}
}
