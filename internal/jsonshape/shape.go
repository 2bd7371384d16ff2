package jsonshape

// Kind is the type of a Shape.
type Kind int

// Every kind also allows null.
const (
	Unknown Kind = iota // any JSON value
	Boolean
	Number
	Text
	Enum
	Instant // a timestamp or date
	TimeOfDay
	Duration
	Record
	Map
	Array
	Union
)

// UnknownTypeKey is a member of a Protobuf Any whose content could not be decoded. It holds the type URL.
const UnknownTypeKey = "@unknown_type"

// Shape is a type. The graph of shapes can have cycles, and must not change once it is built.
type Shape struct {
	Kind      Kind
	Fields    map[string]*Shape // of a Record
	Element   *Shape            // of a Map or Array
	Branches  []*Shape          // of a Union
	HasSymbol func(string) bool // of an Enum
	// RecordNames is set in the root of a Protobuf record. It selects the same message in another version.
	RecordNames []string
}
