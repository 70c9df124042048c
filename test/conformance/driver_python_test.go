package conformance

import (
	"encoding/json"
	"os/exec"
	"testing"
)

// pythonDriver exchanges calls and results with testdata/driver.py, as lines of JSON.
type pythonDriver struct{ *process }

func havePython(t *testing.T) bool {
	err := exec.Command("python3", "-c", "import ssl, sys; sys.exit(sys.version_info < (3, 10))").Run()
	if err != nil {
		t.Run("python", func(t *testing.T) { t.Skipf("the Python client needs python3 in version 3.10 or later: %v", err) })
	}
	return err == nil
}

func newPythonDriver(p *program) driver {
	return pythonDriver{p.start("env", "PYTHONPATH=../../clients/python/src", "python3", "-B", "testdata/driver.py")}
}

func (d pythonDriver) do(c call) (r result) {
	_ = json.NewEncoder(d.in).Encode(c) // if the process has ended, its output says why
	if d.lines.Scan() && json.Unmarshal(d.lines.Bytes(), &r) == nil {
		return r
	}
	_ = d.in.Close()
	r = result{Err: "unexpected_output", Message: d.lines.Text()}
	for d.lines.Scan() {
		r.Message += "\n" + d.lines.Text()
	}
	return r
}
