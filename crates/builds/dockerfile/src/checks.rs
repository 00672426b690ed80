//! The rules of Docker's build checks, and which of them a file enables.

use std::cell::RefCell;
use std::collections::BTreeSet;

use crate::syntax::Instruction;
use crate::values::boolean;
use crate::{Error, Warning};

/// The maximum number of warnings per build. More would not be read.
const MAX_WARNINGS: usize = 500;

macro_rules! rules {
    ($($name:ident $page:literal $description:literal)*) => {
        #[derive(Clone, Copy)]
        pub(crate) enum Rule { $($name),* }

        impl Rule {
            fn texts(self) -> [&'static str; 3] {
                match self { $(Self::$name => [stringify!($name), $page, $description]),* }
            }
        }
    };
}

rules! {
    StageNameCasing "stage-name-casing"
        "Stage names should be lowercase"
    FromAsCasing "from-as-casing"
        "The 'as' keyword should match the case of the 'from' keyword"
    NoEmptyContinuation "no-empty-continuation"
        "Empty continuation lines will become errors in a future release"
    ConsistentInstructionCasing "consistent-instruction-casing"
        "All commands within the Dockerfile should use the same casing (either upper or lower)"
    DuplicateStageName "duplicate-stage-name"
        "Stage names should be unique"
    ReservedStageName "reserved-stage-name"
        "Reserved words should not be used as stage names"
    JSONArgsRecommended "json-args-recommended"
        "JSON arguments recommended for ENTRYPOINT/CMD to prevent unintended behavior related to OS signals"
    MaintainerDeprecated "maintainer-deprecated"
        "The MAINTAINER instruction is deprecated, use a label instead to define an image author"
    UndefinedArgInFrom "undefined-arg-in-from"
        "FROM command must use declared ARGs"
    WorkdirRelativePath "workdir-relative-path"
        "Relative workdir without an absolute workdir declared within the build can have unexpected results if the base image changes"
    UndefinedVar "undefined-var"
        "Variables should be defined before their use"
    MultipleInstructionsDisallowed "multiple-instructions-disallowed"
        "Multiple instructions of the same type should not be used in the same stage"
    LegacyKeyValueFormat "legacy-key-value-format"
        "Legacy key/value format with whitespace separator should not be used"
    InvalidBaseImagePlatform "invalid-base-image-platform"
        "Base image platform does not match expected target platform"
    RedundantTargetPlatform "redundant-target-platform"
        "Setting platform to predefined $TARGETPLATFORM in FROM is redundant as this is the default behavior"
    SecretsUsedInArgOrEnv "secrets-used-in-arg-or-env"
        "Sensitive data should not be used in the ARG or ENV commands"
    InvalidDefaultArgInFrom "invalid-default-arg-in-from"
        "Default value for global ARG results in an empty or invalid base image name"
    FromPlatformFlagConstDisallowed "from-platform-flag-const-disallowed"
        "FROM --platform flag should not use a constant value"
    CopyIgnoredFile "copy-ignored-file"
        "Attempting to Copy file that is excluded by .dockerignore"
    ExposeProtoCasing "expose-proto-casing"
        "Protocol in EXPOSE instruction should be lowercase"
    ExposeInvalidFormat "expose-invalid-format"
        "IP address and host-port mapping should not be used in EXPOSE instruction. This will become an error in a future release"
    InvalidDefinitionDescription "invalid-definition-description"
        "Comment for build stage or argument should follow the format: `# <arg/stage name> <description>`"
}

/// The settings of a `# check=` directive.
#[derive(Default)]
pub(crate) struct Settings {
    skip: Vec<String>,
    experimental: Vec<String>,
    error: bool,
}

impl Settings {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut settings = Self::default();
        let text = text.split('#').next().unwrap_or_default();
        let names = |list: &str| list.split(',').map(|name| name.trim().to_owned()).collect();
        for part in text.split(';').filter(|part| !part.trim().is_empty()) {
            let invalid = || {
                format!(
                    "failed to parse check options: invalid check option {part:?}: write it like skip=A,B;error=true"
                )
            };
            let (key, value) = part.split_once('=').ok_or_else(invalid)?;
            match key.trim() {
                "skip" => settings.skip = names(value),
                "experimental" => settings.experimental = names(value),
                "error" => settings.error = boolean(value.trim()).ok_or_else(invalid)?,
                _ => return Err(invalid()),
            }
        }
        Ok(settings)
    }
}

/// Collects warnings.
pub(crate) struct Checks {
    settings: Settings,
    found: RefCell<BTreeSet<Warning>>,
}

impl Checks {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            settings,
            found: RefCell::default(),
        }
    }

    pub(crate) fn warn(&self, rule: Rule, at: &Instruction, message: impl Into<String>) {
        let [name, page, description] = rule.texts();
        let named = |list: &[String]| list.iter().any(|entry| entry == name || entry == "all");
        let own = Settings::parse(&at.check).unwrap_or_default();
        let wanted = match rule {
            Rule::InvalidDefinitionDescription => {
                named(&self.settings.experimental) || named(&own.experimental)
            }
            _ => !named(&self.settings.skip) && !named(&own.skip),
        };
        let mut found = self.found.borrow_mut();
        if wanted && found.len() < MAX_WARNINGS {
            let url = format!("https://docs.docker.com/go/dockerfile/rule/{page}/");
            found.insert(Warning {
                lines: at.lines,
                rule: name,
                description,
                url,
                message: message.into(),
            });
        }
    }

    /// Returns the warnings, and an error if the file treats warnings as errors.
    pub(crate) fn finish(&self) -> (Vec<Warning>, Option<Error>) {
        let warnings = Vec::from_iter(self.found.take());
        let rules: BTreeSet<_> = warnings.iter().map(|warning| warning.rule).collect();
        let message = format!(
            "lint violation found for rules: {}",
            Vec::from_iter(rules).join(", ")
        );
        let error = warnings
            .first()
            .filter(|_| self.settings.error)
            .map(|first| first.lines.error(message));
        (warnings, error)
    }
}
