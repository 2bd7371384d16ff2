package registry

import (
	"cmp"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/internal/registry/schema"
)

const subjectBytesMax = 512

// ValidateSubject checks the name of a subject.
func ValidateSubject(subject string) error {
	if name, ok := contextOf(subject); ok {
		return Errorf(InvalidSubject, "cannot use context %.80q: only the default context is supported", name)
	}
	if subject == "" || len(subject) > subjectBytesMax || !utf8.ValidString(subject) ||
		strings.ContainsFunc(subject, unicode.IsControl) {
		return Errorf(InvalidSubject, "invalid subject %.80q: use 1 to %d bytes of UTF-8 without control characters",
			subject, subjectBytesMax)
	}
	return nil
}

// Register adds a schema to a subject. If the subject already has the schema, Register returns that
// version and an empty change.
func (s *State) Register(subject string, r Request, w Writer, parse schema.Parser) (*Version, Change, error) {
	c, err := s.newCandidate(subject, r, parse)
	if err != nil {
		return nil, Change{}, err
	}

	existing, err := c.findRegistered(r)
	if existing != nil || err != nil {
		return existing, Change{}, err
	}
	if err := cmp.Or(s.checkRegistrationMode(subject, r), c.assignNumber(r)); err != nil {
		return nil, Change{}, err
	}

	if r.ID > 0 {
		err = c.prepareImport(int(r.ID))
	} else {
		err = c.prepareNew(w)
	}
	if err != nil {
		return nil, Change{}, err
	}

	change := Change{usedID: c.ID}
	if r.ID > 0 && s.effectiveMode("") != modeImport {
		// Other subjects take new IDs while one subject imports, so the skip cannot wait for the
		// end of the import, as it does in skipIDsAfterImport.
		change.usedID += min(skippedIDs, math.MaxInt32-c.ID)
	}

	change.putVersion(s, &c.Version)
	return &c.Version, change, s.checkCapacity(change)
}

// findRegistered returns the version that makes the request a repetition, or nil.
func (c *candidate) findRegistered(r Request) (*Version, error) {
	if r.Version <= 0 && r.ID <= 0 {
		return c.findInSubject(false)
	}
	if r.Version <= 0 {
		return c.findInLists(false, listByID(int(r.ID)))
	}

	v := c.state.get(c.Subject, int(r.Version))
	if v == nil {
		return nil, nil
	}

	isEqual, err := c.hasSchemaOf(v)
	if err != nil {
		return nil, err
	}

	// A repeated import also matches a version that it has soft-deleted.
	isSameID := v.ID == int(r.ID) || r.ID <= 0 && !v.IsDeleted
	if !isEqual || !isSameID || !c.hasContractOf(v, true) {
		return nil, Errorf(NotPermitted, "cannot overwrite version %d of subject %q, which has schema %d",
			v.Number, v.Subject, v.ID)
	}
	return v, nil
}

func (s *State) checkRegistrationMode(subject string, r Request) error {
	isImporting := s.effectiveMode(subject) == modeImport
	switch {
	case isImporting && r.ID <= 0:
		return Errorf(NotPermitted, "subject %q is in IMPORT mode; send an ID, or set the mode to READWRITE", subject)
	case !isImporting && r.ID > 0:
		return Errorf(NotPermitted, "cannot choose a schema ID: subject %q is not in IMPORT mode", subject)
	}
	return s.checkWritable(subject)
}

func (c *candidate) assignNumber(r Request) error {
	if r.ID > 0 && r.Version > 0 {
		c.Number = int(r.Version)
		return nil
	}

	last := cmp.Or(c.state.latest(c.Subject, true), &Version{}).Number
	if last == math.MaxInt32 {
		return Errorf(InvalidVersion, "subject %q has reached the highest version number, %d", c.Subject, last)
	}

	c.Number = last + 1
	if r.Version > 0 && int(r.Version) != c.Number {
		return Errorf(InvalidSchema, "cannot register version %d: the next version of subject %q is %d",
			r.Version, c.Subject, c.Number)
	}
	return nil
}

func (c *candidate) prepareImport(id int) error {
	if err := c.parse(); err != nil {
		return err
	}

	c.ID = id
	other := first(c.state.WithID(id))
	if other == nil {
		return nil
	}

	isEqual, err := c.hasSchemaOf(other)
	if err != nil {
		return err
	}
	if !isEqual || !c.hasContractOf(other, false) {
		return Errorf(NotPermitted, "cannot import schema %d: that ID belongs to a different schema here", id)
	}

	c.shareIDOf(other)
	return nil
}

func (c *candidate) prepareNew(w Writer) error {
	for _, ref := range c.References {
		if c.state.get(ref.Subject, ref.Version).IsDeleted {
			return missingReference(ref, c.Type)
		}
	}
	if err := c.inheritContract(); err != nil {
		return err
	}

	reasons, err := c.compareWith(c.state.versionsToCompare(c.Subject))
	if err != nil {
		return err
	}
	if len(reasons) > 0 {
		return Errorf(Incompatible, "the schema is incompatible with an earlier schema of subject %q at level %s: %s",
			c.Subject, c.state.Level(c.Subject), strings.Join(reasons, ". "))
	}

	if other := c.findInAnySubject(); other != nil {
		c.shareIDOf(other)
		return nil
	}

	if c.state.effectiveMode("") == modeImport {
		return Errorf(NotPermitted, "cannot assign a new schema ID: the registry is in IMPORT mode; "+
			"finish the import, or set the global mode to READWRITE")
	}

	last := c.state.lastUsedID(w)
	if last >= math.MaxInt32 {
		return Errorf(NotPermitted, "the registry has reached the highest schema ID, %d", last)
	}

	c.ID = int(last) + 1
	return nil
}

// shareIDOf also adopts the spelling of v, so that an ID has the same text in all subjects.
func (c *candidate) shareIDOf(v *Version) {
	c.ID = v.ID
	c.Text = v.Text
	c.References = v.References
}

// inheritContract copies the metadata and rule set of the previous version. If a new version lost
// an encryption rule, producers would send plain text.
func (c *candidate) inheritContract() error {
	previous := cmp.Or(c.state.latest(c.Subject, false), &Version{})
	for _, name := range contractFields {
		c.setContractField(name, previous.otherFields[name])
	}

	if !c.hasFieldOf(previous, ruleSetField) {
		return Errorf(Unsupported, "new rule sets are not supported; remove the field ruleSet")
	}

	config := c.state.effectiveConfig(c.Subject)
	for _, name := range []string{"defaultRuleSet", "overrideRuleSet"} {
		if canonicalJSON(config[name]) != "" {
			return Errorf(Unsupported, "cannot apply the imported setting %s to a new version of subject %q; "+
				"to register without those rules, delete the configuration", name, c.Subject)
		}
	}
	return nil
}
