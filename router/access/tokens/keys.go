package tokens

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	keySetBytesMax     = 1 << 20
	keysPerSetMax      = 1024             // keys per key set
	keySetFetchTimeout = 10 * time.Second // limits the HTTP request for a key set, including its body
)

// parseKeySet returns the public signing keys of a JSON Web Key Set. It skips keys of unknown
// types, as RFC 7517 recommends.
func parseKeySet(text []byte) ([]jose.JSONWebKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf("tokens: invalid JSON Web Key Set: %w", err)
	}
	if len(set.Keys) > keysPerSetMax {
		return nil, fmt.Errorf("tokens: the key set has %d keys; the limit is %d", len(set.Keys), keysPerSetMax)
	}

	var keys []jose.JSONWebKey
	for _, raw := range set.Keys {
		var k jose.JSONWebKey
		if k.UnmarshalJSON(raw) == nil && k.Valid() && k.IsPublic() && k.Use != "enc" {
			keys = append(keys, k)
		}
	}

	if len(keys) == 0 {
		return nil, fmt.Errorf("tokens: none of the %d keys in the key set is a public signing key", len(set.Keys))
	}
	return keys, nil
}

// loadKeys reads and parses the configured key set, of at most keySetBytesMax bytes.
func (c Config) loadKeys(ctx context.Context) ([]jose.JSONWebKey, error) {
	from, err := c.openKeySource(ctx)
	if err != nil {
		return nil, err
	}

	text, err := io.ReadAll(io.LimitReader(from, keySetBytesMax+1))
	if err := errors.Join(err, from.Close()); err != nil {
		return nil, err
	}
	if len(text) > keySetBytesMax {
		return nil, fmt.Errorf("tokens: the key set is larger than %d bytes", keySetBytesMax)
	}
	return parseKeySet(text)
}

// openKeySource opens the key file or URL. It follows no redirects, so keys come only from the
// configured address.
func (c Config) openKeySource(ctx context.Context) (io.ReadCloser, error) {
	if !isURL(c.Keys) {
		return os.Open(c.Keys)
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Keys, nil)
	if err != nil {
		return nil, err
	}

	client := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil { // the URL's query can have a secret, so errors name only the host
		return nil, fmt.Errorf("tokens: fetching the key set from %s: %w", req.URL.Host, errors.Unwrap(err))
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.Join(fmt.Errorf("tokens: fetching the key set from %s returned HTTP status %s",
			req.URL.Host+req.URL.Path, resp.Status), resp.Body.Close())
	}
	return resp.Body, nil
}

// keysWithID returns the keys with the given ID, or all keys if id is empty.
func keysWithID(keys []jose.JSONWebKey, id string) []jose.JSONWebKey {
	if id == "" {
		return keys
	}
	return slices.DeleteFunc(slices.Clone(keys), func(k jose.JSONWebKey) bool { return k.KeyID != id })
}
