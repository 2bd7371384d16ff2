package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/multiraftd/multiraftd/node"
)

// staysDown says whether the process outlives a storage failure of its node.
func (e effective) staysDown() (bool, error) {
	switch text := e.String("on-storage-failure"); text {
	case "exit":
		return false, nil
	case "stay":
		return true, nil
	default:
		return false, fmt.Errorf("%s %q: want exit or stay", e.at("on-storage-failure"), text)
	}
}

// stay keeps the process of a node whose storage has failed, until ctx ends: whoever runs containers would start it again, on
// a disk that has lost a write. Probes hear that it lives and is not ready.
func stay(ctx context.Context, addr string, failure *node.StorageError, logger *slog.Logger) {
	logger.Error("the node stopped after a storage failure: check its disk before restarting it. The process stays alive (--on-storage-failure stay) so that its supervisor does not restart the node", "err", failure)
	if addr != "" {
		lis, err := net.Listen("tcp", addr)
		if err == nil {
			err = answerProbes(ctx, lis, failure)
		}
		if err != nil {
			logger.Error("cannot serve /livez and /readyz", "err", err)
		}
	}
	<-ctx.Done()
}

// answerProbes says until ctx ends that the process lives, and why the node does not.
func answerProbes(ctx context.Context, lis net.Listener, failure *node.StorageError) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, failure.Error(), http.StatusServiceUnavailable)
	})
	s := &http.Server{Handler: mux, ReadTimeout: stayTimeout, WriteTimeout: stayTimeout, BaseContext: func(net.Listener) context.Context { return ctx }}
	end := context.AfterFunc(ctx, func() { _ = s.Close() }) // nobody is waiting for an answer of weight
	defer end()
	if err := s.Serve(lis); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// stayTimeout bounds how long one probe may take.
const stayTimeout = 10 * time.Second
