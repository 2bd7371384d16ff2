package registryapi

import (
	"net/http"
	"strings"

	"github.com/multiraftd/multiraftd/registry"
)

// client identifies Confluent's clients by the header that their recent releases send.
func (r *request) client() registry.Client {
	switch language, _, _ := strings.Cut(r.header.Get("Confluent-Client-Version"), "/"); language {
	case "go":
		return registry.GoClient
	case "javascript":
		return registry.JavaScriptClient
	}
	return registry.OtherClient
}

// isPlainGo is true for old releases of Confluent's Go client, and for other Go programs except mrctl.
func (r *request) isPlainGo() bool {
	return r.client() == registry.OtherClient && strings.HasPrefix(r.header.Get("User-Agent"), "Go-http-client/")
}

// format returns the requested format. Go's Protobuf parser rejects explicit map entries.
func (r *request) format() string {
	format := r.query.Get("format")
	switch {
	case format == formatSerialized || format == formatResolved:
	case r.client() == registry.GoClient:
		return formatWithMaps
	case !r.isPlainGo():
	case r.method == http.MethodGet && r.header.Get("Content-Type") != "" && !r.flag("deleted"):
		return formatWithMaps // Confluent's client sends that header without a body
	default:
		return formatEarlier
	}
	return format
}

// acceptsNewFields is false for old Java clients, which reject a response with an unknown field.
func (r *request) acceptsNewFields() bool {
	return strings.EqualFold(r.header.Get("Confluent-Accept-Unknown-Properties"), "true")
}

// toObject returns a version in the form of a response.
func (r *request) toObject(v *registry.Version) map[string]any {
	object := v.Object()
	if r.acceptsNewFields() {
		object["guid"] = v.GUID()
	} else if !v.IsForeign() { // earlier releases returned all fields of another registry's record
		delete(object, "guid")
	}
	return object
}
