package planted

// compiled is true if the mutations are in this binary. The overlay replaces this file.
const compiled = false
