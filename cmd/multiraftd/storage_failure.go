package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/node"
)

// keepRunningOnStorageFailure reports whether the process keeps running after a storage failure.
func (e mergedSettings) keepRunningOnStorageFailure() (bool, error) {
	switch text := e.Text("on-storage-failure"); text {
	case "exit":
		return false, nil
	case "stay":
		return true, nil
	default:
		return false, fmt.Errorf("%s %q: want exit or stay", e.flagNameWithSource("on-storage-failure"), text)
	}
}

// addAccessRemedy adds advice to a storage failure whose cause may be the setup rather than the disk.
func addAccessRemedy(err error, dataDir string) error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w. Run the node as the owner of its data directory. If it has ever run as root, "+
			"restore the files' owner: chown -R USER: %s", err, usertext.Word(dataDir))
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w. Under systemd, a data directory outside /var/lib/multiraftd must be listed in "+
			"the unit's ReadWritePaths", err)
	}
	return err
}

// idleAfterStorageFailure keeps the process alive after a storage failure, until ctx is done. If
// the process exited, a container runtime would restart the node on a disk that may have lost a
// write. Meanwhile, health probes report that the process is live but not ready.
func idleAfterStorageFailure(ctx context.Context, addr string, failure *node.StorageError, logger *slog.Logger) {
	logger.Error("the node stopped after a storage failure: check its disk before restarting it. The process stays "+
		"alive (--on-storage-failure stay) so that its supervisor does not restart the node", "err", failure)
	if addr != "" {
		lis, err := net.Listen("tcp", addr)
		if err == nil {
			err = serveHealthAfterFailure(ctx, lis, failure)
		}
		if err != nil {
			logger.Error("cannot serve /livez and /readyz", "err", err)
		}
	}
	<-ctx.Done()
}

// serveHealthAfterFailure serves the health endpoints after a storage failure, until ctx is done.
// /livez succeeds, and every other path returns the storage error.
func serveHealthAfterFailure(ctx context.Context, lis net.Listener, failure *node.StorageError) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, failure.Error(), http.StatusServiceUnavailable)
	})

	s := &http.Server{
		Handler:      mux,
		ReadTimeout:  healthRequestTimeout,
		WriteTimeout: healthRequestTimeout,
		BaseContext:  func(net.Listener) context.Context { return ctx },
	}

	// Close the server abruptly when ctx ends: health probes in flight need no graceful shutdown.
	end := context.AfterFunc(ctx, func() { _ = s.Close() })
	defer end()

	if err := s.Serve(lis); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// healthRequestTimeout limits the time to read one health probe request and to write its response.
const healthRequestTimeout = 10 * time.Second
