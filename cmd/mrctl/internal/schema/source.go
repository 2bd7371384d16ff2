package schema

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	sourceBytesMax = 256 << 20
	// responseOverheadBytes makes sourceBytesMax limit the number of requests too.
	responseOverheadBytes = 512
)

var mapPattern = regexp.MustCompile(`\bmap\s*<`)

// sourceSnapshot holds the contents of the registry to import.
type sourceSnapshot struct {
	client    *registryclient.Client
	warnings  io.Writer
	excluded  []string // subjects
	bytesRead int

	subjectCount int
	versions     []*sourceVersion // each after the versions that it references
	byKey        map[versionKey]*sourceVersion
	firstWithID  map[int32]*sourceVersion
	lastID       int32 // the highest ID, including those of excluded subjects
	configs      []sourceConfig
}

type versionKey struct {
	subject string
	number  int
}

func (k versionKey) String() string {
	return fmt.Sprintf("version %d of subject %q", k.number, k.subject)
}

type sourceVersion struct {
	versionKey
	request   registry.Request
	isDeleted bool
}

type sourceConfig struct {
	subject  string // empty for the global settings
	settings registry.Fields
}

func (s *sourceSnapshot) get(ctx context.Context, path string, result any) error {
	var raw json.RawMessage
	err := s.client.Get(ctx, path, &raw)

	s.bytesRead += len(raw) + responseOverheadBytes
	if s.bytesRead > sourceBytesMax {
		return fmt.Errorf("the responses exceed the limit of %d MiB", sourceBytesMax>>20)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, result)
}

func (s *sourceSnapshot) read(ctx context.Context) error {
	var subjects []string
	if err := s.get(ctx, "/subjects?deleted=true", &subjects); err != nil {
		return err
	}

	for _, subject := range s.excluded {
		if !slices.Contains(subjects, subject) {
			return fmt.Errorf("--exclude-subject: there is no subject %q", subject)
		}
	}

	for _, subject := range subjects {
		if err := registry.ValidateSubject(subject); err != nil {
			fmt.Fprintf(s.warnings, "mrctl: subject %.200q is not imported: %v\n", subject, err)
			continue
		}
		if slices.Contains(s.excluded, subject) {
			if err := s.readIDs(ctx, subject); err != nil {
				fmt.Fprintf(s.warnings, "mrctl: the IDs of subject %.200q may be assigned again: %v\n", subject, err)
			}
			continue
		}
		if err := s.readSubject(ctx, subject); err != nil {
			return fmt.Errorf("subject %q: %w; to import the other subjects, use --exclude-subject", subject, err)
		}
		s.subjectCount++
	}

	return s.readConfig(ctx, "")
}

// readIDs reads only the IDs of a subject, which records may carry.
func (s *sourceSnapshot) readIDs(ctx context.Context, subject string) error {
	var numbers []int
	err := s.get(ctx, registryclient.SubjectPath(subject)+"/versions?deleted=true", &numbers)
	for _, number := range numbers {
		var v struct{ ID int32 }
		err = cmp.Or(s.get(ctx, registryclient.VersionPath(subject, number)+"?deleted=true", &v), err)
		s.lastID = max(s.lastID, v.ID)
	}
	return err
}

// readSubject compares two lists to find the soft-deleted versions, because not all registries mark
// them. It reads the live versions last, so that a concurrent registration does not appear deleted.
func (s *sourceSnapshot) readSubject(ctx context.Context, subject string) error {
	var all, live []int
	path := registryclient.SubjectPath(subject) + "/versions"
	if err := s.get(ctx, path+"?deleted=true", &all); err != nil {
		return err
	}
	if err := s.get(ctx, path, &live); err != nil && !registry.IsNotFound(err) {
		return err
	}

	slices.Sort(live)
	for _, number := range all {
		key := versionKey{subject, number}
		if err := s.readVersion(ctx, key, 0); err != nil {
			return fmt.Errorf("version %d: %w", number, err)
		}

		_, isLive := slices.BinarySearch(live, number)
		s.byKey[key].isDeleted = !isLive
	}

	return s.readConfig(ctx, subject)
}

func (s *sourceSnapshot) readVersion(ctx context.Context, key versionKey, depth int) error {
	if s.byKey[key] != nil {
		return nil
	}
	if depth > schema.ReferencesMax {
		return fmt.Errorf("the references form a cycle, or exceed the limit of %d", schema.ReferencesMax)
	}

	v := &sourceVersion{versionKey: key}
	if err := s.get(ctx, registryclient.VersionPath(key.subject, key.number)+"?deleted=true", &v.request); err != nil {
		return err
	}
	if v.request.ID < 1 || v.request.Version < 1 {
		return errors.New("the response has no schema ID or version number")
	}
	if err := v.request.Validate(); err != nil {
		return err
	}

	for _, ref := range v.request.References {
		if slices.Contains(s.excluded, ref.Subject) || registry.ValidateSubject(ref.Subject) != nil {
			continue
		}

		// The registry warns about a reference that the source has deleted.
		err := s.readVersion(ctx, versionKey{ref.Subject, ref.Version}, depth+1)
		if err != nil && !registry.IsNotFound(err) {
			return err
		}
	}

	if err := s.readNumbering(ctx, v); err != nil {
		return err
	}

	first := cmp.Or(s.firstWithID[v.request.ID], v)
	s.firstWithID[v.request.ID] = first
	v.request.IsDuplicateID = first.request.Text != v.request.Text
	s.lastID = max(s.lastID, v.request.ID)

	s.byKey[key] = v
	s.versions = append(s.versions, v)
	return nil
}

func (s *sourceSnapshot) readNumbering(ctx context.Context, v *sourceVersion) (err error) {
	if v.request.Type != schema.Protobuf || !mapPattern.MatchString(v.request.Text) {
		return nil
	}

	// Some registries cannot serve a descriptor, and respond with a server error.
	v.request.CountsMapEntries, err = s.client.CountsMapEntries(ctx, v.subject, v.number)
	if err != nil && ctx.Err() == nil && registry.CodeOf(err) != registry.Unavailable {
		fmt.Fprintf(s.warnings, "mrctl: %s: the source's descriptor cannot be read, so the nested messages are "+
			"numbered as in Confluent's registry: %v\n", v, err)
		return nil
	}
	return err
}

func (s *sourceSnapshot) readConfig(ctx context.Context, subject string) error {
	var settings registry.Fields
	if err := s.get(ctx, registryclient.ConfigPath(subject), &settings); err != nil && !registry.IsNotFound(err) {
		return err
	}

	delete(settings, "subject")
	supported := registry.Fields{}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		update, err := registry.ParseConfig(registry.Fields{name: settings[name]})
		if value := string(settings[name]); err != nil && value != "null" && value != "false" {
			if strings.HasSuffix(name, "RuleSet") { // without an encryption rule, producers would send plain text
				return fmt.Errorf("the setting %.80q of %s is not supported; remove it at the source, or mirror "+
					"the topic _schemas instead", name, describeScope(subject))
			}
			fmt.Fprintf(s.warnings, "mrctl: the setting %.80q of %s is not supported, and is not imported\n",
				name, describeScope(subject))
		}
		maps.Copy(supported, update)
	}

	if len(supported) > 0 {
		s.configs = append(s.configs, sourceConfig{subject, supported})
	}
	return nil
}
