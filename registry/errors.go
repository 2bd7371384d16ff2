package registry

import (
	"errors"
	"fmt"
)

var (
	// ErrMayBeStale means that the caller must read to the end of the topic before it responds.
	ErrMayBeStale = errors.New("the registry's state may be stale")
	// ErrMissedTombstones means that the caller must replay the topic into a new State.
	ErrMissedTombstones = errors.New("compaction has removed tombstones that the registry has not read")
)

// Code is an error code of Confluent's REST API.
type Code int

// The error codes. Except for Unavailable, the first three digits are the HTTP status.
const (
	Forbidden             Code = 40301
	SubjectNotFound       Code = 40401
	VersionNotFound       Code = 40402
	SchemaNotFound        Code = 40403
	SubjectSoftDeleted    Code = 40404
	SubjectNotSoftDeleted Code = 40405
	VersionSoftDeleted    Code = 40406
	VersionNotSoftDeleted Code = 40407
	ConfigNotFound        Code = 40408
	ModeNotFound          Code = 40409
	Incompatible          Code = 409
	Unsupported           Code = 422
	InvalidSchema         Code = 42201
	InvalidVersion        Code = 42202
	InvalidLevel          Code = 42203
	InvalidMode           Code = 42204
	NotPermitted          Code = 42205
	ReferenceExists       Code = 42206
	InvalidSubject        Code = 42208
	SchemaTooLarge        Code = 42209
	Internal              Code = 500
	Unavailable           Code = 50001
)

// HTTPStatus returns the status of a response with this code.
func (c Code) HTTPStatus() int {
	switch {
	case c == Unavailable:
		return 503
	case c >= 1000:
		return int(c) / 100
	default:
		return int(c)
	}
}

// Error is an error response of the REST API.
type Error struct {
	Code    Code   `json:"error_code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

// Errorf returns an *Error.
func Errorf(code Code, format string, args ...any) error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

// CodeOf returns the code of an *Error, and 0 for any other error.
func CodeOf(err error) Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}

// IsNotFound reports whether err has the HTTP status 404.
func IsNotFound(err error) bool { return CodeOf(err).HTTPStatus() == 404 }
