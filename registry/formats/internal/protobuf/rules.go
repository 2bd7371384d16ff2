package protobuf

import "github.com/multiraftd/multiraftd/registry/formats/bounded"

// These rules hold the message for each kind of incompatibility.
var (
	packageChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: `the package changed from "{old}" to "{new}"`,
			Fix:    `keep the package "{old}"`,
		},
	}
	messageMissing = bounded.Rule{
		Backward: bounded.Message{Reason: "the message was removed", Fix: "keep the message"},
		Forward: bounded.Message{
			Reason: "the message was added, and the old schema cannot read it",
			Fix:    "import the message from a reference, or use the level BACKWARD",
		},
	}
	typeChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the type changed from {old} to {new}",
			Fix:    "keep {old}, or use a new field number",
		},
	}
	labelChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the numeric field changed from {old} to {new}",
			Fix:    "keep the field {old}, or use a new field number",
		},
	}
	requiredByReader = bounded.Rule{
		Backward: bounded.Message{Reason: "a required field was added", Fix: "make the field optional"},
		Forward: bounded.Message{
			Reason: "a required field was removed or made optional",
			Fix:    "keep the field required",
		},
	}
	requiredByWriter = bounded.Rule{
		Backward: bounded.Message{
			Reason: "a required field was removed or made optional",
			Fix:    "keep the field required",
		},
		Forward: bounded.Message{Reason: "a required field was added", Fix: "make the field optional"},
	}
	oneofFieldMissing = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the field was removed from the oneof {old}",
			Fix:    "keep the field in the oneof",
		},
		Forward: bounded.Message{
			Reason: "the field was added to the oneof {new}",
			Fix:    "add the field outside the oneof",
		},
	}
	movedIntoOneof = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the field was moved into the oneof {new}, which holds other existing fields",
			Fix:    "leave the field where it was, or use a new field number",
		},
		Forward: bounded.Message{
			Reason: "the field was moved out of the oneof {old}",
			Fix:    "keep the field in the oneof",
		},
	}
)
