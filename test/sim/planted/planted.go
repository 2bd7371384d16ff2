package planted

// active is the name of the active mutation, or empty.
var active string

// On reports whether the named mutation is active.
func On(name string) bool { return active == name }

// Activate enables one mutation for the rest of the process. It returns ErrNone if the binary was
// built without mutations.
func Activate(name string) error {
	if !compiled {
		return ErrNone
	}
	active = name
	return nil
}
