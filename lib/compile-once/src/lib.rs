//! Keeps the code of an `async fn` in the crate that defines it (ADR 0017).
//!
//! The compiler generates an `async fn`, and all that it awaits, again in each crate that awaits it, with that crate's
//! optimisation level. A boxed future is compiled once, where the box is made.

use proc_macro::TokenStream;
use quote::quote;
use syn::visit_mut::{self, VisitMut};
use syn::{
    Error, FnArg, ItemFn, Lifetime, Pat, ReceiverKind, ReturnType, TypeReference, parse_macro_input,
    parse_quote,
};

/// Boxes the future of an `async fn`, at the cost of one allocation per call.
///
/// Use it where another crate awaits much code through one function. The function behaves as before: it starts at the first
/// poll, and its future owns all arguments.
///
/// ```
/// use std::sync::Arc;
///
/// use compile_once::compile_once;
/// use futures_util::FutureExt as _;
///
/// #[compile_once]
/// async fn parse(text: &str, _guard: Arc<()>) -> Result<u16, std::num::ParseIntError> {
///     Ok(text.parse::<u16>()? + 1)
/// }
///
/// let guard = Arc::new(());
/// let parsing = parse("79", guard.clone());
/// assert_eq!(Arc::strong_count(&guard), 2);
/// assert_eq!(parsing.now_or_never(), Some(Ok(80)));
/// assert_eq!(Arc::strong_count(&guard), 1);
/// ```
///
/// A generic function is always compiled by its callers, so it is refused:
///
/// ```compile_fail
/// #[compile_once::compile_once]
/// async fn consume<T: Send>(_value: T) {}
/// ```
#[proc_macro_attribute]
pub fn compile_once(_: TokenStream, function: TokenStream) -> TokenStream {
    match boxed(parse_macro_input!(function)) {
        Ok(function) => quote!(#function).into(),
        Err(error) => error.into_compile_error().into(),
    }
}

fn boxed(mut function: ItemFn) -> Result<ItemFn, Error> {
    let signature = &mut function.sig;
    if signature.asyncness.take().is_none() || !signature.generics.params.is_empty() {
        return Err(Error::new_spanned(signature, "expected an `async fn` without generic parameters"));
    }
    signature.generics = parse_quote!(<'future>);
    NameLifetimes.visit_signature_mut(signature);
    let arguments = signature.inputs.iter().map(|argument| match argument {
        FnArg::Receiver(receiver) => Ok(receiver.self_token.into()),
        FnArg::Typed(typed) => match &*typed.pat {
            Pat::Ident(pattern) => Ok(pattern.ident.clone()),
            other => Err(Error::new_spanned(other, "give this argument a name")),
        },
    });
    let arguments = arguments.collect::<Result<Vec<syn::Ident>, _>>()?;
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'future>>);
    let statements = &function.block.stmts;
    function.block = parse_quote!({
        Box::pin(async move {
            // An async block would capture only what it uses.
            #(let _ = &#arguments;)*
            #(#statements)*
        })
    });
    Ok(function)
}

/// Gives each elided lifetime the name `'future`.
struct NameLifetimes;

impl VisitMut for NameLifetimes {
    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('future);
        }
    }

    fn visit_receiver_kind_mut(&mut self, receiver: &mut ReceiverKind) {
        if let ReceiverKind::Reference(_, lifetime, _) = receiver {
            lifetime.get_or_insert(parse_quote!('_));
        }
        visit_mut::visit_receiver_kind_mut(self, receiver);
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert(parse_quote!('_));
        visit_mut::visit_type_reference_mut(self, reference);
    }

    /// The lifetimes in `Fn(&str)` belong to each call of the closure.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut syn::ParenthesizedGenericArguments) {}
}
