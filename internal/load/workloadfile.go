package load

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// workloadFileBytesMax is far larger than any real workload file.
const workloadFileBytesMax = 1 << 20

// WorkloadCustom names the workload that uses Options.Mix.
const WorkloadCustom = "custom"

// ReadWorkload parses a properties file for YCSB's core workload, using YCSB's defaults for the
// operation mix and record size. unused lists the properties that have no effect. A record is a
// single value, as long as all its YCSB fields together.
func ReadWorkload(r io.Reader) (o Options, unused []string, err error) {
	p, err := readProperties(r)
	if err != nil {
		return o, nil, err
	}
	if class := p.text("workload", "CoreWorkload"); !strings.HasSuffix(class, "CoreWorkload") && class != "core" {
		return o, nil, kv.Errorf(kv.Invalid, "workload=%q: only CoreWorkload is supported, which go-ycsb calls core", class)
	}
	o = Options{
		Workload: WorkloadCustom, Mix: p.mix(), Ordered: p.choice("insertorder", "hashed", "ordered") == "ordered",
		Keys: p.count("recordcount", 0), ValueBytes: p.count("fieldcount", 10) * p.count("fieldlength", 100),
		Workers: p.count("threadcount", 0), Rate: p.number("target", 0),
		Operations: p.count("operationcount", 0), Duration: time.Duration(p.count("maxexecutiontime", 0)) * time.Second,
	}
	p.choice("fieldlengthdistribution", "constant")
	return o, slices.Sorted(maps.Keys(p.left)), p.err
}

func (p *properties) mix() *ycsb.Mix {
	m := &ycsb.Mix{
		Name: WorkloadCustom, Request: ycsb.Distribution(p.choice("requestdistribution", ycsb.Distributions()...)),
		HotRecords:  p.number("hotspotdatafraction", ycsb.HotRecordsDefault),
		HotRequests: p.number("hotspotopnfraction", ycsb.HotRequestsDefault),
		ScanMin:     p.count("minscanlength", 1), ScanMax: p.count("maxscanlength", 1000),
		ScanZipfian: p.choice("scanlengthdistribution", "uniform", "zipfian") == "zipfian",
	}
	m.SetWeights([ycsb.KindCount]float64{
		ycsb.Read: p.number("readproportion", 0.95), ycsb.Update: p.number("updateproportion", 0.05),
		ycsb.Insert: p.number("insertproportion", 0),
		ycsb.Scan:   p.number("scanproportion", 0), ycsb.ReadModifyWrite: p.number("readmodifywriteproportion", 0),
	})
	return m
}

// properties holds the properties that have not been consumed yet, and the first error.
type properties struct {
	left map[string]string
	err  error
}

// property matches a line of a Java properties file. Escapes are unsupported, because workload
// files do not need them.
var property = regexp.MustCompile(`^([\w.-]+)\s*[=:\s]\s*(.*)$`)

func readProperties(r io.Reader) (*properties, error) {
	text, err := io.ReadAll(io.LimitReader(r, workloadFileBytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(text) > workloadFileBytesMax {
		return nil, kv.Errorf(kv.Invalid, "not a workload file: it is larger than %d bytes", workloadFileBytesMax)
	}
	p := &properties{left: map[string]string{}}
	for n, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		m := property.FindStringSubmatch(line)
		if m == nil {
			return nil, kv.Errorf(kv.Invalid, "line %d: %.40q is not NAME=VALUE", n+1, line)
		}
		p.left[m[1]] = m[2]
	}
	if len(p.left) == 0 {
		return nil, kv.Errorf(kv.Invalid, "not a workload file: it has no NAME=VALUE line")
	}
	return p, nil
}

func (p *properties) text(name, usual string) string {
	defer delete(p.left, name)
	return cmp.Or(p.left[name], usual)
}

func (p *properties) check(ok bool, name, value, want string) {
	if !ok && p.err == nil {
		p.err = kv.Errorf(kv.Invalid, "%s=%.40q: must be %s", name, value, want)
	}
}

// choice returns a property that must be one of words. The first word is the default.
func (p *properties) choice(name string, words ...string) string {
	v := p.text(name, words[0])
	p.check(slices.Contains(words, v), name, v, strings.Join(words, " or "))
	return v
}

func (p *properties) number(name string, usual float64) float64 {
	v := p.text(name, fmt.Sprint(usual))
	x, err := strconv.ParseFloat(v, 64)
	p.check(err == nil && x >= 0, name, v, "a non-negative number such as 0.5")
	return x
}

func (p *properties) count(name string, usual int) int {
	v := p.text(name, strconv.Itoa(usual))
	n, err := strconv.ParseUint(v, 10, 31)
	p.check(err == nil, name, v, "a whole number from 0 to 2147483647")
	return int(n)
}
