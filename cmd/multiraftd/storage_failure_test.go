package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/multiraftd/multiraftd/node"
)

func TestStorageFailureIsLiveButNotReady(t *testing.T) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- serveHealthAfterFailure(ctx, lis, &node.StorageError{Err: errors.New("planted")}) }()

	for path, want := range map[string]struct {
		status int
		text   string
	}{
		"/livez":   {http.StatusOK, "ok"},
		"/readyz":  {http.StatusServiceUnavailable, "planted"},
		"/metrics": {http.StatusServiceUnavailable, "planted"},
	} {
		resp, err := http.Get("http://" + lis.Addr().String() + path)
		must(t, err)
		text, err := io.ReadAll(resp.Body)
		must(t, errors.Join(err, resp.Body.Close()))
		if resp.StatusCode != want.status || !strings.Contains(string(text), want.text) {
			t.Errorf("GET %s after a storage failure = %d %q, want %d with %q",
				path, resp.StatusCode, text, want.status, want.text)
		}
	}

	cancel()
	must(t, <-ended)
}

func TestConfigValidatesShutdownWait(t *testing.T) {
	for text, isValid := range map[string]bool{"0": true, "300s": true, "-1s": false, "soon": false} {
		settings := defaultSettings()
		settings["shutdown-wait"] = settingValue{text, sourceDefault}
		_, _, problems := buildConfig(settings, io.Discard)
		if strings.Contains(strings.Join(problems, "; "), "--shutdown-wait") == isValid {
			t.Errorf("buildConfig(--shutdown-wait %s) reported %v, want a --shutdown-wait error: %t",
				text, problems, !isValid)
		}
	}
}

func TestStorageFailureNamesAccessRemedy(t *testing.T) {
	for cause, want := range map[error]string{ // order does not matter
		syscall.EACCES: " 'my data'", syscall.EROFS: "ReadWritePaths", syscall.EIO: syscall.EIO.Error(),
	} {
		err := addAccessRemedy(&node.StorageError{Err: cause}, "my data")
		if _, ok := errors.AsType[*node.StorageError](err); !ok || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("addAccessRemedy(%v) = %v, want a storage failure that ends with %q", cause, err, want)
		}
	}
}
