package registryapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/router/access"
)

// commit runs an authorized write, and audits it under the client's name. A request that changes
// nothing is not audited, because every producer registers its schemas when it starts.
func (r *request) commit(op *write) (any, error) {
	err := r.writer.run(r.ctx, op)
	if err == nil && op.outcome == "" {
		return op.response, nil
	}

	event := access.Event{Decision: access.Done, Why: err, Operation: op.operation, Details: op.details}
	if err != nil {
		event.Decision = cmp.Or(op.outcome, access.Failed)
	}

	event.Target = "subject:" + r.subject
	if r.subject == "" {
		event.Target = "cluster"
	}

	event.Who, _ = access.CallerFromContext(r.ctx)
	event.Act = strings.TrimSpace(event.Operation + " " + event.Target + " " + event.Details)
	r.authorizer.Note(event)
	return op.response, err
}

func (r *request) authorizeAndCommit(permission acl.Operation, op *write) (any, error) {
	if err := r.authorize(r.ctx, permission, r.subject); err != nil {
		return nil, err
	}
	return r.commit(op)
}

// Registration is the result of Service.Register.
type Registration struct {
	Version int
	IsNew   bool // false if the subject already had the schema
}

// Register adds a schema to a subject for the caller in ctx. It has the permissions, the checks and
// the audit log line of the REST API's request.
func (s *Service) Register(ctx context.Context, subject, schemaType, text string) (Registration, error) {
	ctx, cancel := s.beginRequest(ctx, writeTimeout)
	defer cancel()

	body := registry.Request{Text: text, Type: schema.Type(schemaType)}
	if err := registry.ValidateSubject(subject); err != nil {
		return Registration{}, err
	}
	if err := cmp.Or(s.authorize(ctx, acl.Write, subject), body.Validate()); err != nil {
		return Registration{}, err
	}

	var result Registration
	r := &request{Service: s, ctx: ctx, subject: subject}
	op := r.newRegistration(body, func(_ snapshot, v *registry.Version, _ registry.Change) (any, error) {
		result.Version = v.Number
		return nil, nil
	})

	_, err := r.commit(op)
	result.IsNew = op.outcome != ""
	return result, err
}

// newRegistration returns the write that registers a schema. respond builds its response.
func (r *request) newRegistration(
	body registry.Request, respond func(snapshot, *registry.Version, registry.Change) (any, error),
) *write {
	op := &write{operation: "register-schema", mayUseCache: true}
	op.decide = func(state snapshot, w registry.Writer) (any, registry.Change, error) {
		v, change, err := r.registerIn(state, body, w)
		if err != nil {
			op.details = ""
			return nil, change, err
		}

		op.details = fmt.Sprintf("version=%d id=%d", v.Number, v.ID)
		response, err := respond(state, v, change)
		return response, change, err
	}
	return op
}

func (r *request) register() (any, error) {
	body, err := r.decodeSchema(acl.Write)
	if err != nil {
		return nil, err
	}

	op := r.newRegistration(body, func(state snapshot, v *registry.Version, change registry.Change) (_ any, err error) {
		response := map[string]any{"id": v.ID}
		if v.HasRuleSet() { // the producer must learn about inherited rules
			if v, err = r.render(state, v); err != nil {
				return nil, err
			}
			response = v.Object()
		}

		if r.acceptsNewFields() {
			response["guid"] = v.GUID()
			if len(change.Warnings) > 0 {
				response["warnings"] = change.Warnings
			}
		}
		return response, nil
	})
	return r.commit(op)
}

func (r *request) registerIn(
	state snapshot, body registry.Request, w registry.Writer,
) (*registry.Version, registry.Change, error) {
	if err := r.authorizeReferences(r.ctx, state, body); err != nil {
		return nil, registry.Change{}, err
	}

	parse, release := r.parsers.open(r.ctx)
	defer release()

	// All subjects share the IDs, so choosing one needs a permission on the cluster.
	v, change, err := state.Register(r.subject, body, w, parse)
	if err == nil && body.ID > 0 && !change.IsEmpty() && !r.authorizer.Allows(r.ctx, acl.AlterConfigs, resourceOf("")) {
		err = r.authorize(r.ctx, acl.AlterConfigs, "")
	}
	return v, change, err
}

func (r *request) deleteVersion() (any, error) {
	op := &write{operation: "delete-schema"}
	op.decide = func(state snapshot, _ registry.Writer) (any, registry.Change, error) {
		number, change, err := state.DeleteVersion(r.subject, r.version, r.flag("permanent"))
		r.version = cmp.Or(number, r.version) // a retry must not resolve "latest" again
		op.details = fmt.Sprintf("version=%d permanent=%t", r.version, r.flag("permanent"))
		return number, change, err
	}
	return r.authorizeAndCommit(acl.Delete, op)
}

func (r *request) deleteSubject() (any, error) {
	return r.authorizeAndCommit(acl.Delete, &write{
		operation: "delete-subject",
		details:   fmt.Sprintf("permanent=%t", r.flag("permanent")),
		decide: func(state snapshot, _ registry.Writer) (any, registry.Change, error) {
			return state.DeleteSubject(r.subject, r.flag("permanent"))
		},
	})
}

// setConfig lets a producer confirm the settings that are in effect, because the kafkajs client
// sets the level after its first registration. That request stores nothing.
func (r *request) setConfig() (any, error) {
	resource := resourceOf(r.subject)
	mayOnlyConfirm := !r.authorizer.Allows(r.ctx, acl.AlterConfigs, resource) &&
		r.authorizer.Allows(r.ctx, acl.Write, resource)
	if !mayOnlyConfirm {
		if err := r.authorize(r.ctx, acl.AlterConfigs, r.subject); err != nil {
			return nil, err
		}
	}

	var body registry.Fields
	if err := r.decodeBody(&body, settingsBodyBytesMax); err != nil {
		return nil, err
	}

	update, err := registry.ParseConfig(body)
	if err != nil {
		return nil, err
	}

	if mayOnlyConfirm {
		isInEffect, err := read(r.ctx, r.reader, func(state snapshot) (bool, error) {
			return state.IsInEffect(r.subject, update), nil
		})
		if isInEffect || err != nil {
			return body, err
		}
		if err := r.authorize(r.ctx, acl.AlterConfigs, r.subject); err != nil {
			return nil, err
		}
	}

	return r.commit(&write{
		operation: "set-schema-config",
		details:   formatSettings(update),
		decide: func(state snapshot, _ registry.Writer) (any, registry.Change, error) {
			change, err := state.SetConfig(r.subject, update)
			return body, change, err
		},
	})
}

func (r *request) setMode() (any, error) {
	if err := r.authorize(r.ctx, acl.AlterConfigs, r.subject); err != nil {
		return nil, err
	}

	var body registry.Fields
	if err := r.decodeBody(&body, settingsBodyBytesMax); err != nil {
		return nil, err
	}

	op := &write{operation: "set-schema-mode"}
	op.decide = func(state snapshot, _ registry.Writer) (any, registry.Change, error) {
		update, change, err := state.SetMode(r.subject, body, r.flag("force"))
		op.details = formatSettings(update)
		return update, change, err
	}
	return r.commit(op)
}

func (r *request) deleteConfig() (any, error) {
	return r.authorizeAndCommit(acl.AlterConfigs, &write{
		operation: "delete-schema-config",
		decide: func(state snapshot, _ registry.Writer) (any, registry.Change, error) {
			return state.DeleteConfig(r.subject)
		},
	})
}

func (r *request) deleteMode() (any, error) {
	return r.authorizeAndCommit(acl.AlterConfigs, &write{
		operation: "delete-schema-mode",
		decide: func(state snapshot, _ registry.Writer) (any, registry.Change, error) {
			return state.DeleteMode(r.subject)
		},
	})
}

func formatSettings(settings registry.Fields) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		pairs = append(pairs, name+"="+strings.Trim(string(settings[name]), `"`))
	}
	return strings.Join(pairs, " ")
}
