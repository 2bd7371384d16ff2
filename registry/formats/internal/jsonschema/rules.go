package jsonschema

import "github.com/multiraftd/multiraftd/registry/formats/bounded"

// These rules hold the message for each kind of incompatibility.
var (
	typeChanged = bounded.Rule{
		Backward: bounded.Message{Reason: "the type changed from {old} to {new}", Fix: "allow {old} as well"},
		Forward:  bounded.Message{Reason: "the type changed from {old} to {new}", Fix: "allow only {old}"},
	}
	constraintChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the schema became stricter, from {old} to {new}",
			Fix:    "go back to {old}",
		},
		Forward: bounded.Message{Reason: "the schema became looser, from {old} to {new}", Fix: "go back to {old}"},
	}
	valueMissing = bounded.Rule{
		Backward: bounded.Message{Reason: "the enum value {old} was removed", Fix: "keep the value"},
		Forward: bounded.Message{
			Reason: "the enum value {new} was added",
			Fix:    "remove the value, or use the level BACKWARD",
		},
	}
	branchMissing = bounded.Rule{
		Backward: bounded.Message{
			Reason: "no branch of anyOf or oneOf accepts all old values of type {old}",
			Fix:    "keep the old schema as a branch",
		},
		Forward: bounded.Message{
			Reason: "no old branch of anyOf or oneOf accepts all new values of type {new}",
			Fix:    "keep the old branches unchanged, and add none",
		},
	}
	keywordChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the keyword {new} changed, which the registry cannot prove compatible",
			Fix:    "keep {old} as it was",
		},
	}
	keywordOnlyInReader = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the keyword {new} was added, which the registry cannot prove compatible",
			Fix:    "remove {new}",
		},
		Forward: bounded.Message{
			Reason: "the keyword {old} was removed, which the registry cannot prove compatible",
			Fix:    "keep {old}, or use the level BACKWARD",
		},
	}
	unevaluatedChanged = bounded.Rule{
		Backward: bounded.Message{
			Reason: "a schema with {new} changed, which the registry cannot prove compatible",
			Fix:    "keep this part of the schema as it was",
		},
	}
	requiredByReader = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property became required",
			Fix:    `remove the property from "required", or give it a default`,
		},
		Forward: bounded.Message{
			Reason: "the property is no longer required",
			Fix:    `keep the property in "required"`,
		},
	}
	missingInClosedObject = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property was removed from an object with additionalProperties: false",
			Fix:    "keep the property, or allow additional properties",
		},
		Forward: bounded.Message{
			Reason: "the property was added, but the old object has additionalProperties: false",
			Fix:    "remove the property, or use the level BACKWARD",
		},
	}
	missingInOpenObject = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property was added to an open object, so old records may hold any value under its name",
			Fix:    "use additionalProperties: false from the first version on, or set compatibilityPolicy: LENIENT",
		},
		Forward: bounded.Message{
			Reason: "the property was removed from an open object, so new records may hold any value under its name",
			Fix:    "keep the property, use additionalProperties: false, or set compatibilityPolicy: LENIENT",
		},
	}
	missingInParts = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property was added, but no part of the old allOf or $ref limits its value",
			Fix:    "use additionalProperties: false from the first version on, or set compatibilityPolicy: LENIENT",
		},
		Forward: bounded.Message{
			Reason: "the property was removed, and no part of the new allOf or $ref limits its value",
			Fix:    "keep the property, or set compatibilityPolicy: LENIENT",
		},
	}
	restRejectsProperty = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property was removed, and additionalProperties does not accept all its old values",
			Fix:    "keep the property",
		},
		Forward: bounded.Message{
			Reason: "the property was added, but the old additionalProperties does not accept all its values",
			Fix:    "give the property the schema of additionalProperties, or use the level BACKWARD",
		},
	}
	propertyRejectsRest = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property was added, and does not accept all values of the old additionalProperties",
			Fix:    "give the property the schema of additionalProperties",
		},
		Forward: bounded.Message{
			Reason: "the property was removed, and did not accept all values of additionalProperties",
			Fix:    "keep the property",
		},
	}
	patternRejectsProperty = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the added patternProperties {new} may apply to the property, and reject its old values",
			Fix:    "remove the pattern, or let it accept these values",
		},
		Forward: bounded.Message{
			Reason: "the removed patternProperties {old} may apply to the property, and reject its new values",
			Fix:    "keep the pattern",
		},
	}
	patternOnlyInReader = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the pattern was added, and may reject values that old records hold under its names",
			Fix:    "remove the pattern, or let it accept these values",
		},
		Forward: bounded.Message{
			Reason: "the pattern was removed, and may reject values that new records hold under its names",
			Fix:    "keep the pattern",
		},
	}
	patternOnlyInWriter = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the pattern was removed, and additionalProperties does not accept all its old values",
			Fix:    "keep the pattern",
		},
		Forward: bounded.Message{
			Reason: "the pattern was added, but the old additionalProperties does not accept all its values",
			Fix:    "remove the pattern, or use the level BACKWARD",
		},
	}
	matchesPattern = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property is in only one version, and is stricter than patternProperties {old}",
			Fix:    "give the property the pattern's schema, or set compatibilityPolicy: LENIENT",
		},
	}
	mayMatchPattern = bounded.Rule{
		Backward: bounded.Message{
			Reason: "the property is in only one version, and may conflict with patternProperties {old}",
			Fix:    "give the property the pattern's schema, or set compatibilityPolicy: LENIENT",
		},
	}
)
