//! Keeps the code of an `async fn` in the crate that defines it (ADR 0017).
//!
//! The compiler generates an `async fn`, and all that it awaits, again in each crate that awaits it.
//! A boxed future is compiled once, where the box is made. The methods of a trait object need the same box.

use proc_macro::TokenStream;
use quote::quote;
use syn::visit_mut::{self, VisitMut};
use syn::{
    Block, Error, FnArg, ImplItem, Item, ItemFn, Lifetime, Pat, ReceiverKind, ReturnType, Signature,
    TraitItem, TypeReference, parse_macro_input, parse_quote,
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
    let mut function = parse_macro_input!(function as ItemFn);
    let boxed = box_future(&mut function.sig, Some(&mut function.block));
    boxed.map_or_else(Error::into_compile_error, |()| quote!(#function)).into()
}

/// Boxes the future of each `async fn` of a trait or of its implementation, so that the trait can be an object.
///
/// The crate `async-trait` does the same, but relates several lifetimes with bounds. Under such bounds the compiler proves
/// that a type is `Send` again for each method, which is slow for large types such as the store.
///
/// ```
/// use compile_once::async_trait;
/// use futures_util::FutureExt as _;
///
/// #[async_trait]
/// trait Names: Sync {
///     async fn knows(&self, name: &str) -> bool;
///
///     async fn knows_both(&self, first: &str, second: &str) -> bool {
///         self.knows(first).await && self.knows(second).await
///     }
/// }
///
/// #[async_trait]
/// impl Names for Vec<&'static str> {
///     async fn knows(&self, name: &str) -> bool {
///         self.contains(&name)
///     }
/// }
///
/// let names: &dyn Names = &vec!["web", "db"];
/// assert_eq!(names.knows_both("db", "web").now_or_never(), Some(true));
/// assert_eq!(names.knows_both("db", "cache").now_or_never(), Some(false));
/// ```
#[proc_macro_attribute]
pub fn async_trait(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut item = parse_macro_input!(item as Item);
    let boxed = box_methods(&mut item);
    boxed.map_or_else(Error::into_compile_error, |()| quote!(#item)).into()
}

fn box_methods(item: &mut Item) -> Result<(), Error> {
    match item {
        Item::Trait(definition) => definition.items.iter_mut().try_for_each(|item| match item {
            TraitItem::Fn(method) if method.sig.asyncness.is_some() => {
                box_future(&mut method.sig, method.default.as_mut())
            }
            _ => Ok(()),
        }),
        Item::Impl(implementation) => implementation.items.iter_mut().try_for_each(|item| match item {
            ImplItem::Fn(method) if method.sig.asyncness.is_some() => {
                box_future(&mut method.sig, Some(&mut method.block))
            }
            _ => Ok(()),
        }),
        other => Err(Error::new_spanned(other, "expected a trait or its implementation")),
    }
}

fn box_future(signature: &mut Signature, body: Option<&mut Block>) -> Result<(), Error> {
    if signature.asyncness.take().is_none() || !signature.generics.params.is_empty() {
        return Err(Error::new_spanned(signature, "expected an `async fn` without generic parameters"));
    }
    signature.generics = parse_quote!(<'future>);
    NameLifetimes.visit_signature_mut(signature);
    let output = match &signature.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    signature.output = parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'future>>);
    let Some(body) = body else { return Ok(()) };
    let arguments = signature.inputs.iter().filter_map(|argument| match argument {
        FnArg::Receiver(receiver) => Some(Ok(receiver.self_token.into())),
        FnArg::Typed(typed) => match &*typed.pat {
            Pat::Ident(pattern) => Some(Ok(pattern.ident.clone())),
            Pat::Wild(_) => None,
            other => Some(Err(Error::new_spanned(other, "give this argument a name"))),
        },
    });
    let arguments = arguments.collect::<Result<Vec<syn::Ident>, _>>()?;
    let statements = &body.stmts;
    *body = parse_quote!({
        Box::pin(async move {
            // An async block would capture only what it uses.
            #(let _ = &#arguments;)*
            // An async block has no return type, so this `return` sets the type to which the results are coerced.
            if let Some(output) = None::<#output> {
                return output;
            }
            #(#statements)*
        })
    });
    Ok(())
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
