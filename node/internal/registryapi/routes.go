package registryapi

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

type handler func(*request) (response any, err error)

type route struct {
	method   string
	segments []string
	handle   handler
}

func newRoute(method, path string, h handler) route { return route{method, splitPath(path), h} }

var routes = []route{
	newRoute("GET", "/", constant(struct{}{})),
	newRoute("GET", "/contexts", constant([]string{"."})),
	newRoute("GET", "/schemas", (*request).listSchemas),
	newRoute("GET", "/schemas/types", constant([]schema.Type{schema.JSON, schema.Protobuf, schema.Avro})),
	newRoute("GET", "/schemas/ids/{id}", (*request).getSchema),
	newRoute("GET", "/schemas/ids/{id}/schema", (*request).getSchemaText),
	newRoute("GET", "/schemas/ids/{id}/subjects", (*request).listSubjectsOfID),
	newRoute("GET", "/schemas/ids/{id}/versions", (*request).listVersionsOfID),
	newRoute("GET", "/schemas/guids/{guid}", (*request).getSchema),
	newRoute("GET", "/schemas/guids/{guid}/ids", (*request).listIDsOfGUID),
	newRoute("GET", "/v1/metadata/id", (*request).getClusterID),

	newRoute("GET", "/subjects", (*request).listSubjects),
	newRoute("POST", "/subjects/{subject}", (*request).lookUp),
	newRoute("DELETE", "/subjects/{subject}", (*request).deleteSubject),
	newRoute("GET", "/subjects/{subject}/metadata", (*request).getVersionWithMetadata),
	newRoute("GET", "/subjects/{subject}/versions", (*request).listVersions),
	newRoute("POST", "/subjects/{subject}/versions", (*request).register),
	newRoute("GET", "/subjects/{subject}/versions/{version}", (*request).getVersion),
	newRoute("DELETE", "/subjects/{subject}/versions/{version}", (*request).deleteVersion),
	newRoute("GET", "/subjects/{subject}/versions/{version}/schema", (*request).getVersionText),
	newRoute("GET", "/subjects/{subject}/versions/{version}/referencedby", (*request).listReferrers),
	newRoute("POST", "/compatibility/subjects/{subject}/versions", (*request).checkCompatibility),
	newRoute("POST", "/compatibility/subjects/{subject}/versions/{version}", (*request).checkCompatibility),

	newRoute("GET", "/config", (*request).getConfig),
	newRoute("PUT", "/config", (*request).setConfig),
	newRoute("DELETE", "/config", (*request).deleteConfig),
	newRoute("GET", "/config/{subject}", (*request).getConfig),
	newRoute("PUT", "/config/{subject}", (*request).setConfig),
	newRoute("DELETE", "/config/{subject}", (*request).deleteConfig),
	newRoute("GET", "/mode", (*request).getMode),
	newRoute("PUT", "/mode", (*request).setMode),
	newRoute("DELETE", "/mode", (*request).deleteMode),
	newRoute("GET", "/mode/{subject}", (*request).getMode),
	newRoute("PUT", "/mode/{subject}", (*request).setMode),
	newRoute("DELETE", "/mode/{subject}", (*request).deleteMode),
}

func constant(response any) handler { return func(*request) (any, error) { return response, nil } }

func splitPath(path string) []string { return strings.Split(strings.Trim(path, "/"), "/") }

func matchesSegment(pattern, segment string) bool {
	return pattern == segment || strings.HasPrefix(pattern, "{")
}

// route runs the handler for a path. The path is still escaped, because subjects can contain "/".
func (r *request) route(method, path string) (any, error) {
	segments := splitPath(path)
	code := registry.Code(http.StatusNotFound)
	for _, candidate := range routes {
		if !slices.EqualFunc(candidate.segments, segments, matchesSegment) {
			continue
		}
		if candidate.method != method {
			code = http.StatusMethodNotAllowed
			continue
		}

		for i, name := range candidate.segments {
			if err := r.setPathParameter(name, segments[i]); err != nil {
				return nil, err
			}
		}

		if err := r.awaitCurrentACLs(r.ctx); err != nil {
			return nil, err
		}
		return candidate.handle(r)
	}

	return nil, registry.Errorf(code, "the schema registry has no endpoint %.20s %.200s", method, path)
}

// defaultContextPrefix may precede the name of a subject.
const defaultContextPrefix = ":.:"

func (r *request) setPathParameter(name, escaped string) error {
	value, err := url.PathUnescape(escaped)
	if err != nil {
		return registry.Errorf(http.StatusBadRequest, "invalid path: %v", err)
	}

	switch name {
	case "{subject}":
		r.subject = strings.TrimPrefix(value, defaultContextPrefix)
		return registry.ValidateSubject(r.subject)
	case "{guid}":
		r.guid = value
	case "{version}":
		r.version, err = parseVersion(value)
		return err
	case "{id}":
		r.id, err = strconv.Atoi(value)
		if err != nil {
			return registry.Errorf(registry.SchemaNotFound, "schema %.40q not found: an ID is a number", value)
		}

		// The same ID means another schema in another context.
		if subject := r.subjectParameter("subject"); subject != "" {
			return registry.ValidateSubject(subject)
		}
	}
	return nil
}

// subjectParameter returns a query parameter without the prefix for the default or any context.
func (r *request) subjectParameter(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(r.query.Get(name), ":*:"), defaultContextPrefix)
}

func parseVersion(text string) (int, error) {
	if text == "latest" || text == "-1" {
		return registry.Latest, nil
	}

	number, err := strconv.ParseInt(text, 10, 32)
	if err != nil || number < 1 {
		return 0, registry.Errorf(registry.InvalidVersion, `invalid version %.40q; use 1 to 2^31-1, or "latest"`, text)
	}
	return int(number), nil
}
