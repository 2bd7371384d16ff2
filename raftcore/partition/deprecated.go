package partition

// AppendTo appends t to dst in the legacy form, which every cluster version accepts.
//
// Deprecated: Use [Truncation.Command] and [Command.AppendTo].
func (t Truncation) AppendTo(dst []byte) []byte { return t.Command().appendLegacy(dst) }
