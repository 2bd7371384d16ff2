package cliutil

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// tokenBytesMax leaves room for the other headers of a gRPC call.
const tokenBytesMax = 30 << 10

// tokenPattern also accepts the quotes that jq prints, and the scheme of a copied header.
var tokenPattern = regexp.MustCompile(`^\s*"?(?i:bearer +)?([\w.~+/=-]+)"?\s*$`)

// TokenSource returns the function for client.Config.Token, or nil without --token-file. It reads a regular
// file for each request, so that another program can renew the token, and a pipe only once.
func (l *LoginFlags) TokenSource() (func(context.Context) (string, error), error) {
	switch {
	case l.TokenFile == "" || l.tokenSource != nil:
		return l.tokenSource, nil
	case l.User != "":
		return nil, fmt.Errorf("--token-file and --user cannot be used together; check also %s and %s",
			TokenFileEnv, UserEnv)
	}

	path, err := ExpandHome(l.TokenFile)
	if err != nil {
		return nil, err
	}

	token, err := readTokenFile(path)
	if err != nil {
		return nil, err
	}

	l.tokenSource = func(context.Context) (string, error) { return token, nil }
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		l.tokenSource = func(context.Context) (string, error) { return readTokenFile(path) }
	}
	return l.tokenSource, nil
}

func readTokenFile(path string) (string, error) {
	f, err := os.Open(path)
	if pathErr, ok := errors.AsType[*os.PathError](err); ok { // the "path" may be the token itself
		return "", fmt.Errorf("cannot open the file of --token-file: %w", pathErr.Err)
	}
	if err != nil {
		return "", err
	}

	text, err := io.ReadAll(io.LimitReader(usertext.NewReader(f), tokenBytesMax+1))
	if err := errors.Join(err, f.Close()); err != nil {
		return "", err
	}

	match := tokenPattern.FindSubmatch(text)
	switch {
	case len(text) > tokenBytesMax:
		return "", fmt.Errorf("token file %s has more than %d bytes", path, tokenBytesMax)
	case match == nil:
		return "", fmt.Errorf("token file %s must contain only the access token, on one line; "+
			"from the provider's JSON response, save the field access_token", path)
	}
	return string(match[1]), nil
}
