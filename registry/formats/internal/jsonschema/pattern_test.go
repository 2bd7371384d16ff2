package jsonschema

import "testing"

func TestCheckPatternAcceptsBothDialects(t *testing.T) {
	for _, pattern := range []string{
		``, `^(?!\.)(?<=a)(?<name>b)\1\k<name>$`, `a++b*+c??`, `\p{javaLowerCase}\h\R`, `[^]`, `[]`, `[](]`, `[[]`,
		`[a-z&&[^(]]`, `\Q([\E`, `(?x) a # (`, `(?i)a{1001}`, `[\x0f-a]`, `[a-z-0]`, `[+-]`, `\**`, `\(*`, `[|]*`,
		`{`, `a{,1}]`, `(|a)`,
	} {
		if err := checkPattern(pattern); err != nil {
			t.Errorf("checkPattern(%s) = %v, want no error", pattern, err)
		}
	}

	for _, pattern := range []string{`([`, `(a`, `a)`, `[a`, `a\`, `*.json`, `(+)`, `a|?`, `a**`, `[z-a]`, `a{2,1}`} {
		if checkPattern(pattern) == nil {
			t.Errorf("checkPattern(%s) = nil, want an error", pattern)
		}
	}
}

func TestNamePatternSkipsDialectSyntax(t *testing.T) {
	for pattern, want := range map[string]bool{
		`^x-`: true, `^(?:[a-z_\-]\w{0,9}|\$ref)+$`: true, `[^.]`: true,
		`[[:alpha:]]`: false, `[a&&b]`: false, `[^]a]`: false, `[]a]`: false, `a{,2}`: false, `(?i)a`: false,
		`\Aa\z`: false, `\pL`: false, `\101`: false, `a++`: false,
	} {
		if got := compileNamePattern(pattern).compiled != nil; got != want {
			t.Errorf("compileNamePattern(%s) is usable: %t, want %t", pattern, got, want)
		}
	}
}

func FuzzTranslateJava(f *testing.F) {
	f.Add(`^[a-z&&[^b\h]]\Q[\E\P{Alnum}`)
	f.Fuzz(func(t *testing.T, pattern string) {
		if got := translateJava(pattern); len(got) > 20*len(pattern) {
			t.Errorf("translateJava(%q) has %d bytes, want at most 20 times the input", pattern, len(got))
		}
	})
}
