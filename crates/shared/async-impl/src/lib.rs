//! Implements an `async_trait` trait in a form that compiles quickly.
//!
//! The methods of such a trait have lifetime bounds. Under those, rustc caches no proof that a type is `Send`, so it walks
//! all of the daemon's types many times for each method. [`macro@async_impl`] moves the bodies to methods without bounds.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{FnArg, ImplItem, ImplItemFn, ItemImpl, Lifetime, ReturnType, Signature, parse_quote};

/// Takes the place of `#[async_trait]` on an `impl` for a type of the same crate.
/// The async methods must take `&self` and have no generic parameters.
#[proc_macro_attribute]
pub fn async_impl(_: TokenStream, input: TokenStream) -> TokenStream {
    let mut block = syn::parse_macro_input!(input as ItemImpl);
    let Some((_, implemented, _)) = &block.trait_ else {
        return quote!(compile_error!("put #[async_impl] on `impl Trait for Type`");).into();
    };
    let mut inherent = Vec::new();
    for item in &mut block.items {
        if let ImplItem::Fn(method) = item
            && method.sig.asyncness.is_some()
        {
            AssociatedTypes(implemented).visit_impl_item_fn_mut(method);
            inherent.extend(move_body(method));
        }
    }
    let (generics, _, bounds) = block.generics.split_for_impl();
    let name = &block.self_ty;
    quote!(#block impl #generics #name #bounds { #(#inherent)* }).into()
}

/// Returns the `async fn` under another name and a method that boxes its future, and makes `method` call the latter.
fn move_body(method: &mut ImplItemFn) -> [ImplItemFn; 2] {
    let body_name = format_ident!("{}_body", method.sig.ident);
    let boxed_name = format_ident!("{}_boxed", method.sig.ident);
    let mut body = method.clone();
    body.sig.ident = body_name.clone();

    let mut arguments = Vec::new();
    for (number, input) in method.sig.inputs.iter_mut().enumerate() {
        arguments.push(match input {
            FnArg::Receiver(receiver) => receiver.self_token.into(),
            FnArg::Typed(typed) => {
                let name = format_ident!("argument_{number}");
                typed.pat = parse_quote!(#name);
                name
            }
        });
    }
    return_boxed_future(&mut method.sig);

    let mut boxed = method.clone();
    boxed.sig.ident = boxed_name.clone();
    ElidedLifetimes(|| parse_quote!('future)).name_in(&mut boxed.sig);
    boxed.sig.generics = parse_quote!(<'future>);
    boxed.block = parse_quote!({ Box::pin(Self::#body_name(#(#arguments),*)) });

    // As `async_trait` declares it: one lifetime for each that is elided, and then that of the future.
    let (mut lifetimes, span) = (Vec::new(), method.sig.ident.span());
    ElidedLifetimes(|| {
        let lifetime = Lifetime::new(&format!("'life{}", lifetimes.len()), span);
        lifetimes.push(lifetime.clone());
        lifetime
    })
    .name_in(&mut method.sig);
    method.sig.generics = parse_quote!(<#(#lifetimes: 'future,)* 'future>);
    method.block = parse_quote!({ Self::#boxed_name(#(#arguments),*) });
    [body, boxed]
}

fn return_boxed_future(signature: &mut Signature) {
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.asyncness = None;
    signature.output =
        parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'future>>);
}

/// Gives each elided lifetime the name that the function returns next.
struct ElidedLifetimes<F>(F);

impl<F: FnMut() -> Lifetime> ElidedLifetimes<F> {
    fn name_in(mut self, signature: &mut Signature) {
        for input in &mut signature.inputs {
            self.visit_fn_arg_mut(input);
        }
    }
}

impl<F: FnMut() -> Lifetime> VisitMut for ElidedLifetimes<F> {
    fn visit_receiver_mut(&mut self, receiver: &mut syn::Receiver) {
        if let Some((_, lifetime)) = &mut receiver.reference {
            lifetime.get_or_insert_with(&mut self.0);
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        reference.lifetime.get_or_insert_with(&mut self.0);
        visit_mut::visit_type_reference_mut(self, reference);
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = self.0();
        }
    }
}

/// Rewrites the type `Self::Name`, which is ambiguous outside the trait's `impl`.
struct AssociatedTypes<'a>(&'a syn::Path);

impl VisitMut for AssociatedTypes<'_> {
    fn visit_type_path_mut(&mut self, path: &mut syn::TypePath) {
        let segments = &path.path.segments;
        if segments.len() == 2 && segments[0].ident == "Self" {
            let (implemented, name) = (self.0, &segments[1]);
            *path = parse_quote!(<Self as #implemented>::#name);
        }
        visit_mut::visit_type_path_mut(self, path);
    }
}
