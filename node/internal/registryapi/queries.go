package registryapi

import (
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

// readSubject runs a query that needs the permission to read the request's subject.
func (r *request) readSubject(query func(snapshot) (any, error)) (any, error) {
	if err := r.authorizeRead(r.ctx, r.subject); err != nil {
		return nil, err
	}
	return read(r.ctx, r.reader, query)
}

func (r *request) includesDeleted() bool { return r.flag("deleted") || r.flag("deletedOnly") }

// selectVersions applies the permissions, and the parameters deleted and subjectPrefix.
func (r *request) selectVersions(all iter.Seq[*registry.Version]) ([]*registry.Version, error) {
	prefix := r.subjectParameter("subjectPrefix")
	withDeleted := r.includesDeleted()

	versions, err := r.filterReadable(r.ctx, all)
	return slices.DeleteFunc(versions, func(v *registry.Version) bool {
		return v.IsDeleted && !withDeleted || !strings.HasPrefix(v.Subject, prefix)
	}), err
}

// paginate applies the parameters offset and limit. The result is never nil, which JSON would
// encode as null.
func paginate[T any](r *request, items []T) []T {
	if offset, err := strconv.Atoi(r.query.Get("offset")); err == nil && offset > 0 {
		items = items[min(offset, len(items)):]
	}
	if limit, err := strconv.Atoi(r.query.Get("limit")); err == nil && limit > 0 {
		items = items[:min(limit, len(items))]
	}
	return append([]T{}, items...)
}

func subjectsOf(sorted []*registry.Version) (subjects []string) {
	for _, v := range sorted {
		subjects = append(subjects, v.Subject)
	}
	return slices.Compact(subjects)
}

// hidesLive reports whether the parameter deletedOnly excludes a version.
func (r *request) hidesLive(state snapshot, subject string, number int) bool {
	if !r.flag("deletedOnly") {
		return false
	}

	_, err := state.Version(subject, number, false)
	return err == nil
}

func (r *request) listSubjects() (any, error) {
	return read(r.ctx, r.reader, func(state snapshot) (any, error) {
		versions, err := r.selectVersions(state.All(true))
		return paginate(r, slices.DeleteFunc(subjectsOf(versions), func(subject string) bool {
			return r.hidesLive(state, subject, registry.Latest)
		})), err
	})
}

func (r *request) listVersions() (any, error) {
	return r.readSubject(func(state snapshot) (any, error) {
		numbers, err := state.VersionNumbers(r.subject, r.includesDeleted())
		numbers = slices.DeleteFunc(numbers, func(n int) bool { return r.hidesLive(state, r.subject, n) })
		return paginate(r, numbers), err
	})
}

func (r *request) listSchemas() (any, error) {
	return read(r.ctx, r.reader, func(state snapshot) (any, error) {
		versions, err := r.selectVersions(state.All(true))
		if r.flag("latestOnly") {
			slices.Reverse(versions)
			versions = slices.CompactFunc(versions, func(a, b *registry.Version) bool { return a.Subject == b.Subject })
			slices.Reverse(versions)
		}

		versions = paginate(r, versions)
		for i := 0; i < len(versions) && err == nil; i++ {
			versions[i], err = r.render(state, versions[i])
		}
		return objectList{versions, r.toObject}, err
	})
}

func (r *request) render(state snapshot, v *registry.Version) (*registry.Version, error) {
	return r.parsers.render(r.ctx, state, v, r.format())
}

func (r *request) findSchema() (*registry.Version, error) {
	state, v, err := r.find(r.ctx, decoding.SchemaRef{ID: r.id, GUID: r.guid, Subject: r.subjectParameter("subject")})
	if err != nil {
		return nil, err
	}
	return r.render(state, v)
}

func (r *request) getSchema() (any, error) {
	v, err := r.findSchema()
	if err != nil {
		return nil, err
	}

	// The version may be in a subject that the client cannot read.
	object := r.toObject(v)
	for _, name := range []string{"subject", "version", "id", "deleted"} {
		delete(object, name)
	}
	return object, nil
}

func (r *request) findVersion() (*registry.Version, error) {
	return read(r.ctx, r.reader, func(state snapshot) (*registry.Version, error) {
		v, err := r.readableVersion(r.ctx, state, r.subject, r.version, r.flag("deleted"))
		if err != nil {
			return nil, err
		}
		return r.render(state, v)
	})
}

func (r *request) getSchemaText() (any, error)  { return asText(r.findSchema()) }
func (r *request) getVersionText() (any, error) { return asText(r.findVersion()) }
func (r *request) getVersion() (any, error)     { return r.asObject(r.findVersion()) }

func asText(v *registry.Version, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return schemaText(v.Text), nil
}

func (r *request) asObject(v *registry.Version, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return r.toObject(v), nil
}

func (r *request) getVersionWithMetadata() (any, error) {
	keys, values := r.query["key"], r.query["value"]
	if len(keys) != len(values) {
		return nil, registry.Errorf(http.StatusBadRequest, "each parameter key needs one parameter value")
	}

	properties := map[string]string{}
	for i, key := range keys {
		properties[key] = values[i]
	}

	return r.readSubject(func(state snapshot) (any, error) {
		v, err := state.LatestWithMetadata(r.subject, properties, r.flag("deleted"))
		if err != nil {
			return nil, err
		}
		return r.asObject(r.render(state, v))
	})
}

func (r *request) listIDsOfGUID() (any, error) {
	_, v, err := r.find(r.ctx, decoding.SchemaRef{GUID: r.guid})
	if err != nil {
		return nil, err
	}
	return []map[string]any{{"context": ".", "id": v.ID}}, nil
}

func (r *request) getClusterID() (any, error) {
	clusters := map[string]string{"kafka-cluster": r.topic.ClusterID, "schema-registry-cluster": registry.ExternalGroup}
	return map[string]any{"id": "", "scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
}

func (r *request) findVersionsOfID() ([]*registry.Version, error) {
	return read(r.ctx, r.reader, func(state snapshot) ([]*registry.Version, error) {
		if _, err := r.readableSchema(r.ctx, state, r.id, ""); err != nil {
			return nil, err
		}
		return r.selectVersions(state.WithID(r.id))
	})
}

func (r *request) listSubjectsOfID() (any, error) {
	versions, err := r.findVersionsOfID()
	return paginate(r, subjectsOf(versions)), err
}

func (r *request) listVersionsOfID() (any, error) {
	versions, err := r.findVersionsOfID()

	var pairs []map[string]any
	for _, v := range versions {
		pairs = append(pairs, map[string]any{"subject": v.Subject, "version": v.Number})
	}
	return paginate(r, pairs), err
}

func (r *request) listReferrers() (any, error) {
	return r.readSubject(func(state snapshot) (any, error) {
		v, err := state.Version(r.subject, r.version, r.version != registry.Latest)
		if err != nil {
			return nil, err
		}

		var ids []int
		referrers, err := r.selectVersions(state.Referrers(v))
		for _, referrer := range referrers {
			ids = append(ids, referrer.ID)
		}

		slices.Sort(ids)
		return paginate(r, slices.Compact(ids)), err
	})
}

// decodeSchema checks a permission on the subject, and then reads a body with a schema.
func (r *request) decodeSchema(op acl.Operation) (body registry.Request, err error) {
	if err := r.authorize(r.ctx, op, r.subject); err != nil {
		return body, err
	}
	if err := r.decodeBody(&body, schemaBodyBytesMax); err != nil {
		return body, err
	}

	body.Normalize, body.Client = r.flag("normalize"), r.client()
	return body, body.Validate()
}

func (r *request) lookUp() (any, error) {
	body, err := r.decodeSchema(acl.Describe)
	if err != nil {
		return nil, err
	}

	return readOrUseCache(r.ctx, r.reader, func(state snapshot) (any, error) {
		v, err := r.lookUpIn(state, body)
		if err != nil {
			return nil, err
		}
		return r.asObject(r.render(state, v))
	}, func(any) bool { return true })
}

func (r *request) lookUpIn(state snapshot, body registry.Request) (*registry.Version, error) {
	if err := r.authorizeReferences(r.ctx, state, body); err != nil {
		return nil, err
	}

	parse, release := r.parsers.open(r.ctx)
	defer release()
	return state.Lookup(r.subject, body, r.flag("deleted"), parse)
}

func (r *request) checkCompatibility() (any, error) {
	body, err := r.decodeSchema(acl.Describe)
	if err != nil {
		return nil, err
	}

	return read(r.ctx, r.reader, func(state snapshot) (any, error) {
		if err := r.authorizeReferences(r.ctx, state, body); err != nil {
			return nil, err
		}

		parse, release := r.parsers.open(r.ctx)
		defer release()

		reasons, err := state.CheckCompatibility(r.subject, r.version, body, parse)
		response := map[string]any{"is_compatible": len(reasons) == 0}
		if r.flag("verbose") {
			response["messages"] = append([]string{}, reasons...)
		}
		return response, err
	})
}

func (r *request) getConfig() (any, error) {
	return r.readSubject(func(s snapshot) (any, error) { return s.Config(r.subject, r.flag("defaultToGlobal")) })
}

func (r *request) getMode() (any, error) {
	return r.readSubject(func(s snapshot) (any, error) { return s.Mode(r.subject, r.flag("defaultToGlobal")) })
}
