package node

import (
	"net/http"

	"github.com/multiraftd/multiraftd/internal/registry/formats"
	"github.com/multiraftd/multiraftd/node/internal/registryapi"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func (h *sharedNodeState) schemaRegistryConfig() registryapi.Config {
	return registryapi.Config{
		Node:      h.self.NodeID,
		ClusterID: h.self.Cluster,
		Recovery:  h.self.Recovery,
		Conn:      h.grpcServices.Inside(),
		Meta:      func() *metadata.State { return h.core.Table().Meta },
		Version:   h.core.Version,
		Gate:      h.authorizer,
		Parse:     formats.Parse,
		Logger:    h.cfg.Logger,
	}
}

func (p *httpHandlers) registerSchemaRegistry(mux *http.ServeMux) {
	serve := func(w http.ResponseWriter, r *http.Request) { p.schemaRegistry.ServeHTTP(w, r) }
	authenticated := p.authenticateAPI(registryapi.Reject, http.HandlerFunc(serve))

	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !p.actorsStarted.Load() || len(p.core.Table().Meta.Nodes()) == 0 {
			// Without its metadata, the node cannot even check a password. Close the connection,
			// because franz-go does not try its next URL after an error status.
			panic(http.ErrAbortHandler)
		}
		authenticated(w, r)
	})

	mux.Handle(registryapi.PathPrefix, handler)
	mux.Handle(registryapi.PathPrefix+"/", handler)
}
