package schema

// Numbering describes the indexes by which a Protobuf record names a nested message. A map declares
// a hidden entry message, and clients disagree on whether it counts.
//
// Each string lists the indexes of all messages for one kind of reader. The strings can be compared
// between schemas with the same normal form.
type Numbering struct {
	Spelling Spelling
	// Serialized counts the messages of Parsed.Serialized, as Python and Parsed.Decode do.
	Serialized string
	// Declared counts the messages that Parsed.Text spells out, as Java does.
	Declared string
	// Compiled counts the messages that protoc derives from Numbered.TextWithMaps, as Go does.
	Compiled string
	// WithoutEntries counts no map entry, as JavaScript does.
	WithoutEntries string
}

// Spelling is the form in which a Protobuf schema declares its maps.
type Spelling int

// The spellings.
const (
	MapText    Spelling = iota // source text without explicit entry messages
	EntryText                  // source text with the option map_entry, which Java sends
	Descriptor                 // which Python and JavaScript send
)

// IsUniform reports whether all clients agree, because no map precedes a nested message.
func (n Numbering) IsUniform() bool { return n.Compiled == n.WithoutEntries }

// Numbered is implemented by every result of formats.Parse. Other languages than Protobuf have the
// zero Numbering.
type Numbered interface {
	Numbering() Numbering
	// TextWithMaps returns source text in the spelling MapText, with the same Numbering.Compiled.
	TextWithMaps() (string, error)
	// Doubt returns a warning if Decode had to choose between two messages that both fit a record.
	// Otherwise it returns "".
	Doubt(payload []byte) string
}

// NumberingOf returns the numbering of a schema.
func NumberingOf(p Parsed) Numbering {
	if numbered, ok := p.(Numbered); ok {
		return numbered.Numbering()
	}
	return Numbering{}
}
