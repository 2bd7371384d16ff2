package avro

import "github.com/multiraftd/multiraftd/registry/formats/bounded"

// These rules hold the message for each kind of incompatibility.
var (
	typeChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the type changed from {old} to {new}",
			Fix:    "keep {old}, or add a new field with a default",
		},
	}
	nameChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the name changed from {old} to {new}",
			Fix:    `add "{old}" to the type's aliases`,
		},
		Forward: bounded.Message{Reason: "the name changed from {old} to {new}", Fix: "keep the name {old}"},
	}
	sizeChanged = bounded.Rule{
		Backward: bounded.Message{Reason: "the fixed size changed from {old} to {new}", Fix: "keep the size {old}"},
	}
	branchMissing = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the new type cannot read the old type {old}",
			Fix:    "use a union that includes {old}",
		},
		Forward: bounded.Message{
			Reason: "the old type cannot read the new type {new}",
			Fix:    "put {new} in a new field instead",
		},
	}
	symbolMissing = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the enum symbol {old} was removed",
			Fix:    "keep the symbol, or give the enum a default",
		},
		Forward: bounded.Message{
			Reason: "the enum symbol {new} was added, and the old enum has no default",
			Fix:    "first register a version that gives the enum a default",
		},
	}
	defaultMissing = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the field was added without a default",
			Fix:    "give the field a default, or an alias if it was renamed",
		},
		Forward: bounded.Message{
			Reason: "the field was removed, and has no default in the old schema",
			Fix:    "keep the field, or first register a version that gives it a default",
		},
	}
	aliasAmbiguous = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the alias {new} makes the field match two old fields",
			Fix:    "remove the alias",
		},
		Forward: bounded.Message{
			Reason: "the old field matches two new fields through its alias {old}",
			Fix:    "rename the field {new}",
		},
	}
)
