package main

import (
	"encoding/json"
	"io"
	"log"
	"os"
	"strconv"
	"strings"

	"google.golang.org/grpc/grpclog"
)

// redirectLibraryLogs redirects library logging to w: gRPC's logger, and the standard logger that
// net/http and others use.
func redirectLibraryLogs(w io.Writer) {
	log.SetOutput(w)
	grpclog.SetLoggerV2(newGRPCLogger(w))
}

// newGRPCLogger returns a gRPC logger that writes to w and honors the GRPC_GO_LOG_* environment
// variables. gRPC's default logger honors them too, but it can write only to os.Stderr.
func newGRPCLogger(w io.Writer) grpclog.LoggerV2 {
	if strings.EqualFold(os.Getenv("GRPC_GO_LOG_FORMATTER"), "json") {
		w = grpcJSONLogWriter{w}
	}

	infos := io.Discard
	warnings := io.Discard
	errs := io.Discard
	switch strings.ToLower(os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) {
	case "", "error":
		errs = w
	case "warning":
		warnings = w
	case "info":
		infos = w
	}

	// Like gRPC, use 0 if the value is not a number.
	verbosity, _ := strconv.Atoi(os.Getenv("GRPC_GO_LOG_VERBOSITY_LEVEL"))
	return grpclog.NewLoggerV2WithVerbosity(infos, warnings, errs, verbosity)
}

// grpcJSONLogWriter converts gRPC log lines such as "2006/01/02 15:04:05 ERROR: text" to gRPC's
// JSON log format.
type grpcJSONLogWriter struct{ dest io.Writer }

// Write implements io.Writer.
func (j grpcJSONLogWriter) Write(p []byte) (int, error) {
	severity, message, _ := strings.Cut(strings.TrimSuffix(string(p), "\n"), ": ")
	line, err := json.Marshal(map[string]string{
		"severity": severity[strings.LastIndexByte(severity, ' ')+1:],
		"message":  message,
	})
	if err != nil {
		return 0, err
	}
	if _, err := j.dest.Write(append(line, '\n')); err != nil {
		return 0, err
	}
	return len(p), nil
}
