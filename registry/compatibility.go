package registry

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	defaultLevel = "BACKWARD"
	reasonsMax   = 50
)

var levels = []string{
	"NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE",
}

// CheckCompatibility returns the reasons why a schema is incompatible with one version of a
// subject. With the number 0, it makes the same comparisons as Register.
func (s *State) CheckCompatibility(subject string, number int, r Request, parse schema.Parser) ([]string, error) {
	c, err := s.newCandidate(subject, r, parse)
	if err != nil {
		return nil, err
	}

	if number == 0 {
		existing, err := c.findInSubject(false)
		if existing != nil || err != nil {
			return nil, err
		}
		return c.compareWith(s.versionsToCompare(subject))
	}

	// A build tool tests every subject against its latest version, also the new ones.
	v, err := s.Version(subject, number, false)
	switch {
	case err != nil && number == Latest:
		return c.compareWith(nil)
	case err != nil:
		return nil, Errorf(VersionNotFound, "version %d of subject %q not found", number, subject)
	}
	return c.compareWith([]*Version{v})
}

// versionsToCompare returns the versions that the subject's level covers, newest first.
func (s *State) versionsToCompare(subject string) []*Version {
	if strings.HasSuffix(s.Level(subject), "_TRANSITIVE") {
		return slices.Collect(s.scanSubject(listOf(false), subject))
	}
	if v := s.latest(subject, false); v != nil {
		return []*Version{v}
	}
	return nil
}

// compareWith validates the candidate, and returns the reasons for the first incompatible version.
func (c *candidate) compareWith(versions []*Version) (reasons []string, err error) {
	if err := c.parse(); err != nil {
		return nil, err
	}

	config := c.state.effectiveConfig(c.Subject)
	level := config.Text(levelField)
	isLenient := config.Text(policyField) == "LENIENT"
	if err := c.checkStrictly(); err != nil || level == "NONE" {
		return nil, err
	}

	for _, v := range versions {
		if v.Type != c.Type {
			return []string{fmt.Sprintf("version %d: schemaType: changed from %s to %s; use another subject, "+
				"or the level NONE", v.Number, v.Type, c.Type)}, nil
		}

		old, err := c.state.Parse(v, c.parser)
		if CodeOf(err) == InvalidSchema {
			return nil, Errorf(InvalidSchema, "%v; to register without a comparison, set the level NONE", err)
		}
		if err != nil {
			return nil, err
		}

		var found []schema.Incompatibility
		if !strings.HasPrefix(level, "FORWARD") {
			found = c.parsed.CheckReads(old, schema.CompareOptions{ReaderIsNew: true, IsLenient: isLenient})
		}
		if !strings.HasPrefix(level, "BACKWARD") {
			found = append(found, old.CheckReads(c.parsed, schema.CompareOptions{IsLenient: isLenient})...)
		}

		for _, reason := range found[:min(len(found), reasonsMax)] {
			reasons = append(reasons, fmt.Sprintf("version %d: %.2000s", v.Number, reason))
		}
		if len(reasons) > 0 {
			break
		}
	}
	return reasons, nil
}

// checkStrictly returns the error of the strict checks, unless the subject's latest version has the
// same faults. Otherwise an imported or older subject could not evolve.
func (c *candidate) checkStrictly() error {
	latest := c.state.latest(c.Subject, false)
	if c.strictErr == nil || latest == nil || latest.Type != c.Type {
		return c.strictErr
	}

	_, err := c.state.parseVersion(latest, false, c.parser)
	if CodeOf(err) != InvalidSchema {
		return cmp.Or(err, c.strictErr)
	}

	if _, err = c.state.resolveImports(latest, false); err == nil {
		if _, err = c.state.resolveImports(&c.Version, false); err != nil {
			return err
		}
	}

	stored, err := c.state.parseVersion(latest, true, c.parser)
	if err != nil && CodeOf(err) != InvalidSchema {
		return err
	}

	inherited := faultsOf(stored)
	for _, fault := range faultsOf(c.parsed) {
		if !slices.Contains(inherited, fault) {
			return Errorf(InvalidSchema, "invalid schema: %s", fault)
		}
	}
	return nil
}

func faultsOf(parsed schema.Parsed) []string {
	if faulty, ok := parsed.(schema.Faulty); ok {
		return faulty.Faults()
	}
	return nil
}
