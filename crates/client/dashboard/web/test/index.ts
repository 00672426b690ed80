import "./backups.test.ts";
import "./health.test.ts";
import "./mirror.test.ts";
import "./specs.test.ts";
import "./standbys.test.ts";
import "./streams.test.ts";
import "./text.test.ts";
import "./traffic.test.ts";
