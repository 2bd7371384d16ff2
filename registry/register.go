package registry

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const subjectBytesMax = 512

// ImportModeAdvice says how to go on in IMPORT mode.
const ImportModeAdvice = "repeat mrctl schema import to finish it, or give it up with mrctl schema mode READWRITE"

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
// version, and changes nothing except to import its GUID. A schema with an unused ID takes two
// changes: see [Change.IsReservation].
func (s *State) Register(subject string, r Request, w Writer, parse schema.Parser) (*Version, Change, error) {
	c, err := s.newCandidate(subject, r, parse)
	if err != nil {
		return nil, Change{}, err
	}

	existing, err := c.findRegistered(r)
	if err != nil {
		return nil, Change{}, err
	}
	if existing != nil {
		return s.importGUID(existing, r)
	}
	if err := cmp.Or(s.checkRegistrationMode(subject, r), c.assignNumber(r)); err != nil {
		return nil, Change{}, err
	}

	var change Change
	var needed *reservation
	if r.ID > 0 {
		change.Warnings, err = c.prepareImport(r)
	} else {
		needed, err = c.prepareNew(w)
	}
	if err != nil {
		return nil, Change{}, err
	}

	if r.ID <= 0 && !schema.NumberingOf(c.parsed).IsUniform() {
		change.Warnings = append(change.Warnings, "clients disagree on the index of a nested message that is "+
			"declared after a map; if records have such a type, "+OrderAdvice)
	}

	c.setGUIDs()
	change.assignedID = c.ID
	change.importedID = int(r.ID)
	if r.ID > 0 && s.effectiveMode("") != modeImport {
		// Other subjects take new IDs while one subject imports, so the skip cannot wait for the
		// end of the import, as it does in skipIDsAfterImport.
		change.importedID += min(skippedIDs, math.MaxInt32-c.ID)
	}
	if r.ID > 0 {
		needed, change.requiredHighWatermark = c.claimImportedID(w)
	}

	change.putVersion(s, &c.Version)
	err = s.checkCapacity(change)
	if needed != nil {
		change.records = nil
		change.reservation = needed
	}
	return &c.Version, change, err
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
	if _, err := parseMetadata(r.Metadata); err != nil && v.otherFields[metadataField] == nil {
		delete(c.otherFields, metadataField) // as in prepareImport
	}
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
		advice := ImportModeAdvice
		if s.settings(modeKey, subject) != nil {
			advice = "to end the import, run " + usertext.Command("mrctl schema mode READWRITE --subject %s", subject)
		}
		return Errorf(NotPermitted, "subject %q is in IMPORT mode, so a schema needs an ID; %s", subject, advice)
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

// prepareImport accepts a schema that cannot be parsed, because records may carry its ID.
func (c *candidate) prepareImport(r Request) (warnings []string, err error) {
	if err := checkRuleSet(c.otherFields[ruleSetField]); err != nil {
		return nil, err
	}
	if _, err := parseMetadata(c.otherFields[metadataField]); err != nil {
		delete(c.otherFields, metadataField)
		warnings = append(warnings, fmt.Sprint("the metadata is omitted: ", err))
	}

	parseErr := c.parse()
	switch {
	case CodeOf(parseErr) == InvalidSchema:
		warnings = append(warnings, fmt.Sprint("the schema is stored as it is, and cannot be compared or decoded: ",
			parseErr))
	case parseErr != nil:
		return nil, parseErr
	case !json.Valid([]byte(c.Text)): // otherwise the text is copied as it is
		err = c.repair()
	}

	c.ID = int(r.ID)
	if other := first(c.state.WithID(c.ID)); other != nil && err == nil {
		err = c.shareImportedID(other, parseErr)
	}
	if r.IsDuplicateID && CodeOf(err) == NotPermitted {
		warnings, err = append(warnings, fmt.Sprintf("the ID %d also belongs to another schema", c.ID)), nil
	}
	if c.setGUIDs(); r.GUID != "" && !strings.EqualFold(r.GUID, c.guid) {
		c.otherFields[guidField] = encodeJSON(r.GUID)
	}
	return warnings, err
}

func (c *candidate) shareImportedID(other *Version, parseErr error) error {
	isEqual, err := c.hasSchemaOf(other)
	if err != nil && parseErr == nil {
		return err
	}
	if !isEqual || !c.hasContractOf(other, false) {
		return Errorf(NotPermitted, "cannot import schema %d: that ID belongs to a different schema here", c.ID)
	}

	c.shareIDOf(other)
	return nil
}

// repair replaces a parsed Avro schema that only Java accepts by a spelling for all clients.
func (c *candidate) repair() error {
	text, err := c.repairedText()
	if err != nil || text == c.Text {
		return err
	}

	c.setText(text)
	return c.parse()
}

func (c *candidate) repairedText() (string, error) {
	if c.Type != schema.Avro {
		return c.Text, nil
	}

	text, err := c.parsed.Text()
	if err != nil {
		return "", Errorf(InvalidSchema, "invalid schema: %v", err)
	}
	if text == strings.ReplaceAll(c.Text, "\r\n", "\n") {
		return c.Text, nil
	}
	return text, nil
}

func (c *candidate) prepareNew(w Writer) (*reservation, error) {
	for _, ref := range c.References {
		if c.state.get(ref.Subject, ref.Version).IsDeleted {
			return nil, missingReference(ref, c.Type)
		}
	}
	if err := c.inheritContract(); err != nil {
		return nil, err
	}

	reasons, err := c.compareWith(c.state.versionsToCompare(c.Subject))
	if err != nil {
		return nil, err
	}
	if len(reasons) > 0 {
		return nil, Errorf(Incompatible,
			"the schema is incompatible with an earlier schema of subject %q at level %s: %s",
			c.Subject, c.state.Level(c.Subject), strings.Join(reasons, ". "))
	}

	if err := c.repair(); err != nil {
		return nil, err
	}

	other, err := c.findInAnySubject()
	if err != nil {
		return nil, err
	}
	if other != nil {
		c.shareIDOf(other)
		return nil, nil
	}

	if c.state.effectiveMode("") == modeImport {
		return nil, Errorf(NotPermitted, "cannot assign a new schema ID: the registry is in IMPORT mode; "+
			ImportModeAdvice)
	}

	return c.assignNewID(w)
}

// shareIDOf also adopts the spelling of v, so that an ID has the same text in all subjects.
func (c *candidate) shareIDOf(v *Version) {
	c.ID = v.ID
	c.Text = v.Text
	c.References = v.References
	c.CountsMapEntries = v.CountsMapEntries
	if guid := v.otherFields[guidField]; guid != nil {
		c.otherFields[guidField] = guid
	}
}
