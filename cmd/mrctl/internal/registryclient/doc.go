// Package registryclient calls the REST API of a schema registry. It limits the size of responses,
// follows no redirects, and maps failures to mrctl's exit codes.
package registryclient
