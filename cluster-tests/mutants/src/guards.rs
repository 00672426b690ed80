//! Finds the guards in a source file, and wraps each in a call of [`crate::switch`].
//!
//! A guard is a condition, one operand of `&&` or `||`, or a call of a check. A mutant gives one guard a fixed value.

use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::Result;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{Attribute, BinOp, Block, Expr, Pat, ReturnType, Signature, Stmt, UnOp};

/// The methods whose closure is a condition.
const TAKE_A_PREDICATE: &[&str] = &[
    "all",
    "any",
    "filter",
    "find",
    "is_none_or",
    "is_ok_and",
    "is_some_and",
    "partition",
    "position",
    "retain",
    "take_if",
    "take_while",
];
/// The functions whose first argument is a condition.
const TAKE_A_CONDITION: &[&str] = &["only_if", "require"];
/// What the names of checks begin with. In the crate `access`, each call whose result is dropped is one.
const CHECKS: &[&str] = &["check", "ensure", "refuse", "verify"];
const BOTH: &[bool] = &[true, false];

/// One guard with a fixed value.
#[derive(Debug)]
pub(crate) struct Mutant {
    /// Says which guard it is without a line number, so that other changes of the file keep it.
    pub(crate) name: String,
    pub(crate) line: usize,
    pub(crate) guard: u64,
    pub(crate) value: bool,
}

struct Finder<'a> {
    path: &'a str,
    source: &'a str,
    function: String,
    names: Vec<String>,
    mutants: Vec<Mutant>,
    /// The texts to insert, by their offsets. At one offset, that of the outer guard comes first.
    insertions: Vec<(usize, String)>,
}

/// Returns the source with its guards wrapped, and their mutants. Its lines keep their numbers.
pub(crate) fn instrument(path: &str, source: &str) -> Result<(String, Vec<Mutant>)> {
    let mut finder = Finder {
        path,
        source,
        function: String::new(),
        names: Vec::new(),
        mutants: Vec::new(),
        insertions: Vec::new(),
    };
    finder.visit_file(&syn::parse_file(source)?);
    finder.insertions.sort_by_key(|(offset, _)| *offset);
    let mut text = source.to_owned();
    for (offset, inserted) in finder.insertions.iter().rev() {
        text.insert_str(*offset, inserted);
    }
    Ok((text, finder.mutants))
}

fn is_only_for_tests(attributes: &[Attribute]) -> bool {
    let mut lists = attributes
        .iter()
        .filter_map(|it| it.meta.require_list().ok());
    lists.any(|list| list.path.is_ident("cfg") && list.tokens.to_string().contains("test"))
}

fn callee(expression: &Expr) -> Option<String> {
    match expression {
        Expr::Await(waited) => callee(&waited.base),
        Expr::MethodCall(call) if call.method == "map_err" => callee(&call.receiver),
        Expr::MethodCall(call) => Some(call.method.to_string()),
        Expr::Call(call) => callee(&call.func),
        Expr::Path(name) => Some(name.path.segments.last()?.ident.to_string()),
        _ => None,
    }
}

fn leaves_early(block: &Block) -> bool {
    matches!(
        block.stmts.last(),
        Some(Stmt::Expr(Expr::Return(_) | Expr::Continue(_), _))
    )
}

impl Finder<'_> {
    /// Adds the mutants of one guard, and returns its ID.
    fn add(&mut self, expression: &Expr, values: &[bool]) -> u64 {
        let span = expression.span();
        let text = Vec::from_iter(self.source[span.byte_range()].split_whitespace()).join(" ");
        let text = String::from_iter(text.replace(" .", ".").chars().take(70));
        let mut name = format!("{}: {}: `{}`", self.path, self.function, text.trim_end());
        let namesakes = self.names.iter().filter(|it| **it == name).count();
        self.names.push(name.clone());
        if namesakes > 0 {
            name += &format!(" #{}", namesakes + 1);
        }
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        let guard = hasher.finish();
        self.mutants.extend(values.iter().map(|&value| Mutant {
            name: format!("{name} is {value}"),
            line: span.start().line,
            guard,
            value,
        }));
        guard
    }

    fn wrap(&mut self, function: &str, expression: &Expr, values: &[bool]) {
        let (guard, range) = (self.add(expression, values), expression.span().byte_range());
        self.insertions
            .push((range.start, format!("crate::switch::{function}({guard}, ")));
        self.visit_expr(expression);
        self.insertions.push((range.end, ")".into()));
    }

    /// Each operand gets the value with which it no longer counts. The first also gets `values`, for the whole.
    fn condition(&mut self, expression: &Expr, values: &[bool]) {
        match expression {
            Expr::Paren(inner) => self.condition(&inner.expr, values),
            Expr::Block(inner) => self.block_with_result(&inner.block, values),
            Expr::Unary(not) if matches!((&not.op, &*not.expr), (UnOp::Not(_), Expr::Paren(_))) => {
                self.condition(&not.expr, &Vec::from_iter(values.iter().map(|it| !it)));
            }
            Expr::Binary(both) if matches!(both.op, BinOp::And(_) | BinOp::Or(_)) => {
                let neutral = matches!(both.op, BinOp::And(_));
                let for_whole = if values.contains(&!neutral) {
                    BOTH
                } else {
                    &[neutral]
                };
                let (left, right) = match &*both.left {
                    Expr::Let(_) => (&[neutral][..], for_whole),
                    _ => (for_whole, &[neutral][..]),
                };
                self.condition(&both.left, left);
                self.condition(&both.right, right);
            }
            Expr::Let(_) | Expr::Lit(_) | Expr::Loop(_) => self.visit_expr(expression),
            _ => self.wrap("guard", expression, values),
        }
    }

    fn block_with_result(&mut self, block: &Block, values: &[bool]) {
        for statement in &block.stmts {
            match statement {
                Stmt::Expr(result, None)
                    if block
                        .stmts
                        .last()
                        .is_some_and(|it| std::ptr::eq(it, statement)) =>
                {
                    self.condition(result, values);
                }
                _ => self.visit_stmt(statement),
            }
        }
    }

    fn function(&mut self, attributes: &[Attribute], signature: &Signature, body: &Block) {
        if is_only_for_tests(attributes) || signature.constness.is_some() {
            return;
        }
        let outer = std::mem::replace(&mut self.function, signature.ident.to_string());
        match &signature.output {
            ReturnType::Type(_, it) if &self.source[it.span().byte_range()] == "bool" => {
                self.block_with_result(body, BOTH);
            }
            _ => self.visit_block(body),
        }
        self.function = outer;
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        match item {
            syn::Item::Fn(it) => self.function(&it.attrs, &it.sig, &it.block),
            syn::Item::Mod(it) if !is_only_for_tests(&it.attrs) => self.visit_item_mod(it),
            syn::Item::Impl(it) if !is_only_for_tests(&it.attrs) => self.visit_item_impl(it),
            _ => {}
        }
    }

    fn visit_impl_item_fn(&mut self, it: &'ast syn::ImplItemFn) {
        self.function(&it.attrs, &it.sig, &it.block);
    }

    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        if let Stmt::Expr(Expr::Try(tried), Some(_)) = statement
            && let Some(name) = callee(&tried.expr)
            && !TAKE_A_CONDITION.contains(&name.as_str())
            && (self.path.contains("/access/") || CHECKS.iter().any(|it| name.starts_with(it)))
        {
            return self.wrap("check", &tried.expr, &[true]);
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        if let Some((_, guard)) = &arm.guard {
            self.condition(guard, BOTH);
        }
        self.visit_expr(&arm.body);
    }

    fn visit_expr(&mut self, expression: &'ast Expr) {
        match expression {
            Expr::If(it) => {
                self.condition(&it.cond, BOTH);
                if matches!(*it.cond, Expr::Let(_))
                    && it.else_branch.is_none()
                    && leaves_early(&it.then_branch)
                {
                    let guard = self.add(&it.cond, &[false]);
                    let end = it.cond.span().byte_range().end;
                    self.insertions
                        .push((end, format!(" && crate::switch::guard({guard}, true)")));
                }
                self.visit_block(&it.then_branch);
                it.else_branch
                    .iter()
                    .for_each(|(_, other)| self.visit_expr(other));
            }
            Expr::Match(it)
                if it.arms.iter().any(
                    |arm| matches!(&arm.pat, Pat::Lit(it) if matches!(it.lit, syn::Lit::Bool(_))),
                ) =>
            {
                self.condition(&it.expr, BOTH);
                it.arms.iter().for_each(|arm| self.visit_arm(arm));
            }
            Expr::Binary(it) if matches!(it.op, BinOp::And(_) | BinOp::Or(_)) => {
                self.condition(expression, &[])
            }
            Expr::Call(call)
                if callee(expression).is_some_and(|it| TAKE_A_CONDITION.contains(&it.as_str())) =>
            {
                let mut arguments = call.args.iter();
                arguments
                    .next()
                    .into_iter()
                    .for_each(|it| self.condition(it, &[true]));
                arguments.for_each(|it| self.visit_expr(it));
            }
            Expr::MethodCall(call) => match (call.method.to_string().as_str(), call.args.first()) {
                (name, Some(Expr::Closure(closure))) if TAKE_A_PREDICATE.contains(&name) => {
                    self.visit_expr(&call.receiver);
                    self.condition(&closure.body, BOTH);
                }
                ("then" | "then_some", Some(argument))
                    if call.method == "then_some"
                        || matches!(argument, Expr::Closure(it) if it.inputs.is_empty()) =>
                {
                    self.condition(&call.receiver, BOTH);
                    self.visit_expr(argument);
                }
                _ => visit::visit_expr(self, expression),
            },
            // A loop that cannot end shows nothing.
            Expr::While(it) => self.visit_block(&it.body),
            _ => visit::visit_expr(self, expression),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mutants(body: &str) -> Vec<String> {
        let (text, mutants) = instrument("a.rs", &format!("fn f() {{ {body} }}")).unwrap();
        syn::parse_file(&text).unwrap();
        let name = |it: Mutant| it.name.trim_start_matches("a.rs: f: ").to_owned();
        mutants.into_iter().map(name).collect()
    }

    #[test]
    fn each_operand_is_dropped_once_and_the_whole_never_holds_once() {
        assert_eq!(
            mutants("if a && !b { remove() }"),
            ["`a` is true", "`a` is false", "`!b` is true"]
        );
        assert_eq!(mutants("let x = a || b;"), ["`a` is false", "`b` is false"]);
    }

    #[test]
    fn checks_early_returns_and_predicates_are_guards() {
        assert_eq!(
            mutants("check_owner(x)?; write(x)?;"),
            ["`check_owner(x)` is true"]
        );
        assert_eq!(
            mutants("if let Some(e) = f() { return e; }"),
            ["`let Some(e) = f()` is false"]
        );
        assert_eq!(
            mutants("x.retain(|it| it.kept);"),
            ["`it.kept` is true", "`it.kept` is false"]
        );
        assert_eq!(
            mutants("only_if(a, 1)?; only_if(a, 2)?;"),
            ["`a` is true", "`a` #2 is true"]
        );
    }

    #[test]
    fn tests_are_not_mutated() {
        assert!(mutants("#[cfg(test)] mod tests { fn g() { if a {} } }").is_empty());
    }
}
