package tokens

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"

	"github.com/multiraftd/multiraftd/internal/openid"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

const keySetBytesMax = 1 << 20

// loadKeys reads and parses the configured key set, of at most keySetBytesMax bytes.
func (c Config) loadKeys(ctx context.Context) (*keySet, error) {
	from, err := c.openKeySource(ctx)
	if err != nil {
		return nil, err
	}

	text, err := io.ReadAll(io.LimitReader(usertext.NewReader(from), keySetBytesMax+1))
	if err := errors.Join(err, from.Close()); err != nil {
		return nil, err
	}
	if len(text) > keySetBytesMax {
		return nil, fmt.Errorf("the key set is larger than %d bytes", keySetBytesMax)
	}
	return parseKeySet(text)
}

func (c Config) openKeySource(ctx context.Context) (io.ReadCloser, error) {
	if !isURL(c.Keys) {
		return os.Open(c.Keys)
	}

	client, req, err := c.newKeyRequest(ctx)
	if err != nil {
		return nil, err
	}

	resp, err := client.Do(req)
	if err != nil { // the URL's query can have a secret, so errors name only the host
		return nil, fmt.Errorf("fetching the key set from %s: %w", req.URL.Host, errors.Unwrap(err))
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}

	err = fmt.Errorf("fetching the key set from %s returned HTTP status %s", req.URL.Host+req.URL.Path, resp.Status)
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		err = fmt.Errorf("%w; check %s", err, c.setting("keys-token-file"))
	}
	return nil, errors.Join(err, resp.Body.Close())
}

// newKeyRequest reads KeysCA and KeysTokenFile each time, because Kubernetes replaces those files.
func (c Config) newKeyRequest(ctx context.Context) (*http.Client, *http.Request, error) {
	client, err := openid.NewHTTPClient(c.KeysCA)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read %s: %w", c.setting("keys-ca"), err)
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Keys, nil)
	if err != nil || c.KeysTokenFile == "" {
		return client, req, err
	}

	token, err := usertext.ReadFile(c.KeysTokenFile)
	if err != nil {
		return nil, nil, fmt.Errorf("cannot read %s: %w", c.setting("keys-token-file"), err)
	}

	req.Header.Set("Authorization", "Bearer "+usertext.TrimToken(string(token)))
	return client, req, nil
}
