package registryclient

import (
	"context"
	"net/http"

	"github.com/multiraftd/multiraftd/registry"
)

// Register adds a schema to a subject, unless the subject has it.
func (c *Client) Register(
	ctx context.Context, subject string, request registry.Request,
) (id int, warnings []string, err error) {
	var response struct {
		ID       int
		Warnings []string
	}
	err = c.Change(ctx, http.MethodPost, SubjectPath(subject)+"/versions", request, &response)
	return response.ID, response.Warnings, err
}

// LookUp returns the version of a subject that has the schema.
func (c *Client) LookUp(
	ctx context.Context, subject string, request registry.Request,
) (stored registry.Request, err error) {
	err = c.Query(ctx, SubjectPath(subject), request, &stored)
	return stored, err
}

// Compatibility is the result of CheckCompatibility.
type Compatibility struct {
	IsCompatible bool     `json:"is_compatible"`
	Reasons      []string `json:"messages"`
}

// CheckCompatibility reports whether a subject's compatibility level allows the schema.
func (c *Client) CheckCompatibility(
	ctx context.Context, subject string, request registry.Request,
) (result Compatibility, err error) {
	err = c.Query(ctx, "/compatibility"+SubjectPath(subject)+"/versions?verbose=true", request, &result)
	return result, err
}
