package conformance

import (
	"encoding/json"
	"os/exec"
	"testing"
	"time"
)

// pythonDriver exchanges calls and results with testdata/driver.py, as lines of JSON.
type pythonDriver struct {
	*process
	p *program
}

// havePython returns the Python clients that can run here.
func havePython(t *testing.T) (found []string) {
	for _, c := range []struct{ via, module string }{{viaPython, "ssl, httptools"}, {viaAsyncio, "greenlet"}} {
		err := exec.Command("python3", "-c", "import sys, "+c.module+"; sys.exit(sys.version_info < (3, 10))").Run()
		if err != nil {
			t.Run(c.via, func(t *testing.T) {
				t.Skipf("this client needs python3 in version 3.10 or later, with %s: %v", c.module, err)
			})
			break
		}
		found = append(found, c.via)
	}
	return found
}

func newPythonDriver(p *program, via string) driver {
	return pythonDriver{p.start("env", "PYTHONPATH=../../../clients/python/src", "python3", "-B", "testdata/driver.py", via), p}
}

func (d pythonDriver) do(c call) (r result) {
	var line struct {
		result
		Elapsed time.Duration // of the call itself
	}
	defer d.p.discount(time.Now())
	_ = json.NewEncoder(d.in).Encode(c) // if the process has ended, its output says why
	if d.lines.Scan() && json.Unmarshal(d.lines.Bytes(), &line) == nil {
		d.p.overhead -= line.Elapsed
		return line.result
	}
	_ = d.in.Close()
	r = result{Err: "unexpected_output", Message: d.lines.Text()}
	for d.lines.Scan() {
		r.Message += "\n" + d.lines.Text()
	}
	return r
}
